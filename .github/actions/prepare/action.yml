name: Prepare
description: Completes the Rust container for scripts/test, which installs Java and the other Debian packages itself.

runs:
  using: composite
  steps:
    # The checkout belongs to the runner's user, and the tests run as root.
    - run: git config --system --add safe.directory '*'
      shell: bash
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
