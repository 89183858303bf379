# This workflow passes actionlint but has never been run. The maintained CI is .ci/run.
name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: 1.100.1

jobs:
  # `make test`, the linters, and the process, fault, C, Python, Java and compatibility suites.
  gate:
    runs-on: ubuntu-24.04
    container:
      # The gate installs the packages of Debian 12.
      image: rust:1.100.1-bookworm
      # The tests mount file systems, keep rings in /dev/shm, and need orphans to be reaped.
      options: --privileged --init --shm-size 2g
    timeout-minutes: 180
    steps:
      - name: Install what the gate does not install itself
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends maven systemd
          rustup component add clippy rustfmt
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: ./.github/actions/toolchains
      - run: .ci/run

  linux-arm:
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
          init-shell: none
      - run: .github/install-c-tools
      - run: make --keep-going test lint

  macos:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: make --keep-going demo test
