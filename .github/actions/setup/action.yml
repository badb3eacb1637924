name: Set up
description: Adds clippy, rustfmt, Node and micromamba to the Rust image. The scripts install everything else.

runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$PWD"
        rustup component add clippy rustfmt
    # Debian 12 has Node 18, on which Prisma does not run.
    - uses: actions/setup-node@v4
      with:
        node-version: 20
    - uses: mamba-org/setup-micromamba@v2
