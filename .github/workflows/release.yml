# This workflow passes actionlint but has never been run. It attaches the packages to a draft
# release; uploading to crates.io, PyPI and Maven Central is manual.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    # The tests' runtimes come from Debian, whose mirrors serve every architecture.
    container: debian:12
    timeout-minutes: 180
    steps:
      - name: Install the build and test tools
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends build-essential bzip2 ca-certificates \
            curl git man-db maven pkg-config \
            qemu-user unzip
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
      - uses: ./.github/actions/toolchains
      - run: make release
      - name: Check that the tag names this version
        run: test -f "target/packages/logdrive-${GITHUB_REF_NAME#v}.jar"
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: target/packages
          if-no-files-found: error

  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      attestations: write
      contents: write
      id-token: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: packages
          path: packages
      - uses: actions/attest-build-provenance@v2
        with:
          subject-checksums: packages/SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes packages/*
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
