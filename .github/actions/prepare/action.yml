name: Prepare
description: Installs the toolchains that .ci/setup checks for, and micromamba. .ci/setup installs all else.

runs:
  using: composite
  steps:
    - name: Install the compiler that Cargo.toml names
      shell: bash
      run: |
        . .ci/env
        rustup toolchain install "$TRIBUTARY_RUST" --profile minimal --component clippy,rustfmt
    - uses: actions/setup-python@v6
      with:
        python-version-file: .python-version
    - uses: actions/setup-node@v6
      with:
        node-version: 26
    - uses: actions/setup-go@v6
      with:
        go-version: "1.27"
        cache: false
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: 25
    - name: Install GCC and Maven, which are older in the runner's image
      shell: bash
      run: |
        sudo add-apt-repository -y ppa:ubuntu-toolchain-r/test
        sudo apt-get install -y gcc-16 g++-16
        for program in gcc g++; do sudo ln -sf "/usr/bin/$program-16" "/usr/local/bin/$program"; done
        maven=3.10.3
        cd "$RUNNER_TEMP"
        mvn -q -B dependency:copy "-Dartifact=org.apache.maven:apache-maven:$maven:tar.gz:bin" -DoutputDirectory=.
        tar -xzf "apache-maven-$maven-bin.tar.gz"
        echo "$PWD/apache-maven-$maven/bin" >>"$GITHUB_PATH"
    # tflint, Helm, MinIO and the cargo commands come from conda-forge.
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
