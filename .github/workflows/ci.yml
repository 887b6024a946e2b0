name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      matrix:
        stage: [static, quick, process 1/3, process 2/3, process 3/3, simulation, install, release]
    container:
      # .ci/run needs Debian 12's packages and Node.js 26.
      image: node:26-bookworm
      # Tests create namespaces and mounts, and need an init process that reaps orphans.
      options: --init --privileged
    steps:
      - uses: actions/checkout@v5
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: git config --global --add safe.directory '*'
      - run: .ci/run ${{ matrix.stage }}
