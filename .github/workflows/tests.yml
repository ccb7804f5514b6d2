# Runs the tests that are not slow.
name: Tests

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: tests-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    name: ci
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      # The compiler of `rust-version`: a newer Clippy has further lints. Root in a privileged container can make namespaces and mounts.
      image: rust:1.100-bookworm
      options: --privileged --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@v5
        with:
          # The tests of the chart read earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: .ci/run
      - if: failure() || cancelled()
        uses: actions/upload-artifact@v6
        with:
          name: logs-ci-${{ github.run_attempt }}
          path: target/test-logs
