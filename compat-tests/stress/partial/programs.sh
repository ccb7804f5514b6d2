#!/usr/bin/env bash
# programs.sh NAME: installs or builds a program that the harness needs, once, and prints its command.
# shellcheck source=/dev/null
. "$(dirname "$0")/../../lib/common.sh"
set -eo pipefail
RELEASE="${RELEASE:-23a6941}"
here="$COMPAT/stress/partial"
exec 7>"$CACHE/partial-$1.lock"
flock 7
case "$1" in
    java)
        resolve zookeeper
        echo "$LIB/java-server" ;;
    java38 | java310)
        resolve "zookeeper-3.${1#java3}"
        echo "env JAVA_POM=zookeeper-3.${1#java3} $LIB/java-server" ;;
    kazoo)
        install_kazoo
        echo "$CACHE/kazoo-venv/bin/python" ;;
    chdb)
        # chdb-core is chdb without its DataFrame API. It is not pinned, so that the test notices a change of the protocol.
        [ -x "$CACHE/chdb-venv/bin/pip" ] || python3 -m venv "$CACHE/chdb-venv"
        "$CACHE/chdb-venv/bin/pip" -q install --upgrade --no-compile chdb-core >&2
        echo "$CACHE/chdb-venv/bin/python" ;;
    curator-load)
        resolve curator
        compile curator "$COMPAT/ensemble/curator-load"
        echo "java ${JVM[*]} -Xmx128m -Dorg.slf4j.simpleLogger.defaultLogLevel=error -Dzookeeper.sasl.client=false" \
            "-cp $CACHE/classes-curator-load:$(classpath curator)" ;;
    kafka)
        resolve zookeeper
        resolve kafka
        echo "$COMPAT/systems/kafka/flow.sh" ;;
    curator)
        resolve curator
        compile curator "$here"
        echo "java ${JVM[*]} -Xmx128m -Dorg.slf4j.simpleLogger.defaultLogLevel=error -Dzookeeper.sasl.client=false" \
            "-cp $CACHE/classes-partial:$(classpath curator) Mutexes" ;;
    crowd)
        resolve curator
        compile curator "$COMPAT/features/live"
        echo "java ${JVM[*]} -Xmx384m -Xss256k -Dorg.slf4j.simpleLogger.defaultLogLevel=error" \
            "-cp $CACHE/classes-live:$(classpath curator) Crowd" ;;
    slow_disk)
        program="$CACHE/slow_disk-$(sha256sum <"$here/slow_disk.c" | cut -c1-12)"
        [ -x "$program" ] || cc -O2 -Wall -pthread -o "$program" "$here/slow_disk.c"
        echo "$program" ;;
    wrong_clock)
        library="$CACHE/wrong_clock-$(sha256sum <"$here/wrong_clock.c" | cut -c1-12).so"
        [ -f "$library" ] || cc -O2 -Wall -shared -fPIC -o "$library" "$here/wrong_clock.c"
        echo "env LD_PRELOAD=$library" ;;
    cores | delays)
        library="$CACHE/$1-$(sha256sum <"$COMPAT/harness/$1.c" | cut -c1-12).so"
        [ -f "$library" ] || cc -O2 -Wall -shared -fPIC -o "$library" "$COMPAT/harness/$1.c"
        echo "$library" ;;
    etcd)
        command -v etcd && exit
        # Unpacked, because installing the package would start a service.
        if [ ! -x "$CACHE/etcd/usr/bin/etcd" ]; then
            mkdir -p "$CACHE/etcd"
            cd "$CACHE/etcd"
            { apt-get download -q etcd-server || { apt-get update -q && apt-get download -q etcd-server; }; } >&2
            dpkg-deb --extract etcd-server_*.deb .
        fi
        echo "$CACHE/etcd/usr/bin/etcd" ;;
    release)
        [ -z "${RELEASE_PROGRAM:-}" ] || { program="$(realpath -e "$RELEASE_PROGRAM")"; echo "$program server"; exit; }
        tree="$CACHE/release-$RELEASE"
        if [ ! -x "$tree/target/quick/oxkeeper" ]; then
            mkdir -p "$tree"
            git -C "$ROOT" archive "$RELEASE" | tar -x -C "$tree"
            (cd "$tree" && OXKEEPER_REVISION="$RELEASE" cargo build --locked --profile quick --bin oxkeeper --target-dir target) >&2
        fi
        echo "$tree/target/quick/oxkeeper server" ;;
    *) echo "no program is called $1" >&2; exit 2 ;;
esac
