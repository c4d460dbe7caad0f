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
  check:
    # Every change passes the gate. The full run starts each night, and on request.
    name: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && 'full' || 'gate' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v4
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/tributary
            ~/.cargo/registry
          key: ${{ github.event_name }}-${{ hashFiles('Cargo.lock', 'testing/requirements.txt') }}
          restore-keys: ${{ github.event_name }}-
      - run: .ci/run
      - if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        # Several suites need root, for network namespaces and FUSE.
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/full
