# Runs the slow tests, one job for each part. The seeded tests draw new seeds, and print them.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  plan:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    container: rust:1.100-bookworm
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - id: list
        run: |
          parts="$(scripts/test --parts)"
          echo "parts=$parts" >>"$GITHUB_OUTPUT"

  slow:
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.plan.outputs.parts) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    container:
      # The compiler of `rust-version`: a newer Clippy has further lints. Root in a privileged container can make namespaces and mounts.
      image: rust:1.100-bookworm
      options: --privileged --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@v5
        with:
          # Earlier releases are built from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: scripts/test --slow --part ${{ matrix.part }} --keep-going --fresh-seeds
      - if: failure() || cancelled()
        uses: actions/upload-artifact@v6
        with:
          name: logs-part-${{ matrix.part }}-${{ github.run_attempt }}
          path: target/test-logs
