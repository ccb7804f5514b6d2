name: Prepare
description: Completes the Rust container for scripts/test, which installs the Debian packages itself.

runs:
  using: composite
  steps:
    # The checkout belongs to the runner's user, and the tests run as root.
    - run: git config --system --add safe.directory '*'
      shell: bash
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
    - uses: actions/setup-python@v6
      with:
        python-version: "3.15"
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: "25"
    - uses: actions/setup-go@v6
      with:
        go-version: "1.27"
        cache: false
    - name: Install Maven 3.10 and GCC 16
      run: |
        maven=apache-maven-3.10.3
        curl -fsS "https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/${maven##*-}/$maven-bin.tar.gz" | tar -xz -C /opt
        ln -s "/opt/$maven/bin/mvn" /usr/local/bin

        micromamba create -q -y -p /opt/gcc --override-channels -c conda-forge gcc_impl_linux-64=16
        # The tests link Debian's libraries, so the compiler must not use the sysroot of conda-forge.
        printf '#!/bin/sh\nexec /opt/gcc/bin/x86_64-conda-linux-gnu-gcc --sysroot=/ %s "$@"\n' \
          "-idirafter /usr/include/x86_64-linux-gnu -B/usr/lib/x86_64-linux-gnu" >/usr/local/bin/gcc
        chmod +x /usr/local/bin/gcc
        ln -s gcc /usr/local/bin/cc
      shell: bash
