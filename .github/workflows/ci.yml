name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/prepare
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/tributary
            ~/.cargo/registry
          key: gate-${{ hashFiles('Cargo.lock', 'testing/requirements.txt') }}
          restore-keys: gate-
      # The data of PromQL's golden queries is not published, so the summary lists them as skipped.
      - run: .ci/run --allow-missing-golden-data

  # The full run starts each night, and on request. Each group of its steps is a job.
  groups:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/prepare
      - id: list
        run: echo "names=$(.ci/full --groups)" >>"$GITHUB_OUTPUT"

  full:
    needs: groups
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    strategy:
      fail-fast: false
      matrix:
        group: ${{ fromJSON(needs.groups.outputs.names) }}
        exclude:
          # Its cluster needs cgroup v1, which GitHub's machines lack.
          - group: kubernetes
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade test builds the commit of the previous release.
          fetch-depth: 0
      - uses: ./.github/actions/prepare
      - uses: actions/cache/restore@v4
        with:
          path: |
            ~/.cache/tributary
            ~/.cargo/registry
          key: gate-${{ hashFiles('Cargo.lock', 'testing/requirements.txt') }}
          restore-keys: gate-
      # Several suites need root, for network namespaces and FUSE.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/full --allow-missing-golden-data "${{ matrix.group }}"
