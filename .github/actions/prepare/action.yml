name: Prepare
description: Installs the pinned compiler and micromamba. .ci/setup installs all else.

runs:
  using: composite
  steps:
    - name: Install the compiler that Cargo.toml names
      shell: bash
      run: |
        . .ci/env
        rustup toolchain install "$TRIBUTARY_RUST" --profile minimal --component clippy,rustfmt
    # tflint, Helm, MinIO and the cargo commands come from conda-forge.
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
