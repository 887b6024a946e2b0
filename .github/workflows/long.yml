name: Long tier

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 210
    container:
      # The same container as in ci.yml.
      image: node:26-bookworm
      options: --init --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade test builds the previous release.
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: git config --global --add safe.directory '*'
      - run: .ci/run long
        env:
          # Each run covers other random inputs.
          KV_SEED: ${{ github.run_number }}

  deploy:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: node:26-bookworm
      # Gives QEMU the runner's /dev/kvm.
      options: --init --privileged
    steps:
      - uses: actions/checkout@v5
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: git config --global --add safe.directory '*'
      - run: apt-get update && apt-get install --yes --no-install-recommends e2fsprogs mmdebstrap qemu-system-x86
      - run: node scripts/bootstrap.mjs build
      - run: PATH="$PWD/.toolchain/node_modules/.bin:$PATH" pnpm test:deploy
