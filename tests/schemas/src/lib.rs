//! Tests of schema files and service files, in a package whose messages have schemas. They are in `tests/`.
