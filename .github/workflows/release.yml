# For a tag such as v1.0.0, runs the release check, builds the artifacts, and attaches them to the run. It publishes nothing.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    container:
      # Root in a privileged container can make namespaces and mounts.
      image: rust:1.100-bookworm
      options: --privileged --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@v5
        with:
          # The last release is built from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: scripts/test --release --keep-going
      - if: failure() || cancelled()
        uses: actions/upload-artifact@v6
        with:
          name: logs-release-${{ github.run_attempt }}
          path: target/test-logs

  linux:
    strategy:
      matrix:
        # Native builds, because profile-guided optimization runs the program.
        include:
          - runner: ubuntu-24.04
            parts: program tar deb rpm wheel static sbom
          - runner: ubuntu-24.04-arm
            parts: program tar deb rpm wheel
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Compare the tag with the version
        run: |
          version="$(scripts/version --check)"
          test "$GITHUB_REF_NAME" = "v$version"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Install the tools
        run: |
          sudo apt-get update -q
          sudo apt-get install -y -q rpm musl-tools python3-venv
          rustup toolchain install stable --profile minimal --component llvm-tools
      - name: Build
        env:
          RELEASE_GLIBC: "2.28"
        run: SOURCE_DATE_EPOCH="$(git log -1 --format=%ct)" scripts/release ${{ matrix.parts }}
      - name: Start a server
        run: target/dist/oxkeeper cli --server "$(target/dist/oxkeeper test-server --parent $$ &)" create /started
      - uses: actions/upload-artifact@v6
        with:
          name: oxkeeper-linux-${{ runner.arch }}
          path: target/dist
          if-no-files-found: error

  macos:
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build
        run: |
          rustup toolchain install stable --profile minimal
          cargo build --locked --release --features vendored-openssl --bin oxkeeper
          tar -czf "oxkeeper-$(scripts/version)-macos-aarch64.tar.gz" LICENSE THIRD-PARTY-NOTICES -C target/release oxkeeper
      - name: Check the allocator
        run: scripts/check-allocator target/release/oxkeeper
      - name: Start a server
        run: target/release/oxkeeper cli --server "$(target/release/oxkeeper test-server --parent $$ &)" create /started
      - uses: actions/upload-artifact@v6
        with:
          name: oxkeeper-macos-${{ runner.arch }}
          path: oxkeeper-*.tar.gz
          if-no-files-found: error
