name: Set up
description: Adds clippy, rustfmt and micromamba to the Rust image. The scripts install everything else.

runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$PWD"
        rustup component add clippy rustfmt
    - uses: mamba-org/setup-micromamba@v2
