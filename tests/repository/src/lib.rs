//! Checks of the texts, manifests and imports of the repository. They are in `tests/`.
