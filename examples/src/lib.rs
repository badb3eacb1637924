//! Example programs, each covered by a test. Their sources are in the parent directory.
