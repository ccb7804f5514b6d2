# shellcheck shell=bash source=/dev/null
# Installs what the steps of scripts/test need. Each function does nothing if its programs are present.

LOGS=target/test-logs
mkdir -p "$LOGS"

has() {
    local program
    for program in "$@"; do PATH="$PATH:/usr/sbin" command -v "$program" >/dev/null || return 1; done
}

# packages NAME...: installs Debian packages.
packages() {
    local sudo=()
    # A step has no terminal to ask for a password.
    [ "$(id -u)" = 0 ] || sudo=(sudo -n)
    if ! has apt-get || ! "${sudo[@]}" true 2>/dev/null; then
        echo "system packages are missing; on Debian and Ubuntu, run as root: apt-get install $*" | tee "$LOGS/apt.log" >&2
        return 1
    fi

    echo "installing $*"
    [ -n "${APT_UPDATED:-}" ] || "${sudo[@]}" apt-get update -q >/dev/null || return 1
    APT_UPDATED=1
    # A step that is stopped must not leave dpkg half done.
    (trap '' TERM; DEBIAN_FRONTEND=noninteractive "${sudo[@]}" apt-get install -y -q --no-install-recommends "$@") >"$LOGS/apt.log" 2>&1 ||
        { tail -n 5 "$LOGS/apt.log" >&2; return 1; }
}

need_rust() {
    has cc make || packages build-essential || return 1
    pkg-config --exists openssl 2>/dev/null || packages pkg-config libssl-dev || return 1
    has cargo || { packages rustup && rustup default stable; } || { echo "Rust is missing: install it with rustup" >&2; return 1; }
}
need_rust_linters() { { cargo fmt --version && cargo clippy --version; } >/dev/null 2>&1 || rustup component add rustfmt clippy; }
# The feature vendored-openssl needs these modules.
need_perl() { perl -MFindBin -MIPC::Cmd -e 1 2>/dev/null || packages perl; }
need_venv() { python3 -c 'import venv, ensurepip' 2>/dev/null || packages python3-venv; }
need_openssl() { has openssl || packages openssl; }
need_ip() { has ip || packages iproute2; }
need_go() { has go || packages golang-go; }

# need_java [POM...]: a JDK, Apache ZooKeeper, and the jars of these files in compat-tests/lib/poms.
need_java() {
    { has javac || packages default-jdk-headless; } && { has mvn || packages maven; } || return 1
    (
        # Maven runs for a few seconds, too short for the JVM's optimizing compiler to pay off.
        export MAVEN_OPTS="-XX:TieredStopAtLevel=1 ${MAVEN_OPTS:-}"
        . compat-tests/lib/common.sh && for pom in zookeeper "$@"; do resolve "$pom" || exit 1; done
    )
}

need_kazoo() {
    need_venv || return 1
    # One of kazoo's requirements is compiled on the machine.
    [ -f "$(python3 -c 'import sysconfig; print(sysconfig.get_path("include"))')/Python.h" ] || packages python3-dev || return 1
    { has cc || packages build-essential; } && (. compat-tests/lib/common.sh && install_kazoo)
}

# Without root, the image is not built.
need_image_base() {
    [ "$(id -u)" = 0 ] || return 0
    has buildah debootstrap || packages buildah debootstrap || return 1
    (. compat-tests/lib/common.sh && . compat-tests/release/image/base.sh && WORK=$LOGS debian_base) || { cat "$LOGS/why"; return 1; }
}

# install_required STEP: what the step fails without.
install_required() {
    has ps || packages procps || return 1
    case "$1" in
        smoke) pytest_program >/dev/null || return 1 ;;
        lint | ensemble* | kerberos | hostile | operations* | migration | kafka-ensemble | clients | hbase-kerberos | runbooks | live* | \
            chdb | interruptions | partial-failures | upgrade | saturation | large-site) need_venv && pytest_program >/dev/null || return 1 ;;
    esac
    case "$1" in
        lint | workflow) need_venv && { has git || packages git; } && linters >/dev/null ;;
        deny) need_venv && cargo_deny >/dev/null ;;
        admin | zkcli | java-matrix | kerberos | differential* | kill9 | campaigns | operations-java | kafka | hbase) need_java ;;
        tls | tls-matrix | systems) need_java && need_openssl ;;
        ensemble | ensemble-long | for-java) need_java zookeeper-3.8 zookeeper-3.10 && need_openssl ;;
        metrics) need_java zookeeper-prometheus ;;
        curator) need_java curator ;;
        pauses) need_java curator kafka ;;
        live*) need_java curator && need_openssl ;;
        calm) need_java && need_ip && { has cc || packages build-essential; } ;;
        chdb | identity) need_java ;;
        kazoo) need_java && need_kazoo ;;
        test-server) need_java junit && need_kazoo ;;
        migration) need_java curator && need_kazoo ;;
        kafka-ensemble | clients | large-site) need_java curator kafka && need_kazoo ;;
        docs | docs-secured) need_java && need_ip && need_openssl && { has curl rclone || packages curl rclone; } ;;
        image | docker | package) need_venv && need_openssl && need_image_base ;;
        package-lint) has lintian rpmlint rpmbuild cpio || packages lintian rpmlint rpm cpio ;;
        guest) has mmdebstrap qemu-system-x86_64 debugfs git || packages mmdebstrap qemu-system-x86 e2fsprogs git ;;
        formats)
            need_venv || return 1
            has rpmbuild qemu-aarch64 aarch64-linux-gnu-gcc || packages rpm qemu-user gcc-aarch64-linux-gnu libc6-dev-arm64-cross ;;
        hbase-kerberos) need_java curator && need_kazoo && { has krb5kdc || packages krb5-kdc krb5-admin-server; } ;;
        interruptions | runbooks) need_java && { has strace || packages strace; } ;;
        helm | kubernetes) need_venv && need_ip && need_openssl ;;
        gozk | faults) need_java && need_go ;;
        partial-failures | upgrade | saturation) need_java && { has tc nft git || packages iproute2 nftables git; } ;;
        active-directory)
            need_java && need_ip || return 1
            { has samba-tool kinit && [ -d /usr/share/samba/setup ]; } ||
                packages samba samba-ad-provision samba-dsdb-modules samba-vfs-modules winbind krb5-user ;;
    esac
}

# install_optional STEP: what the step is skipped without.
install_optional() {
    case "$1" in
        identity*) has ip nft || packages iproute2 nftables ;;
        top) has tmux || packages tmux ;;
        web) has chromium chromedriver || packages chromium chromium-driver fonts-dejavu-core ;;
        cclient) { has gcc && [ -e /usr/include/zookeeper/zookeeper.h ]; } || packages gcc libc6-dev libzookeeper-mt-dev ;;
        kerberos)
            { has krb5kdc && /usr/bin/python3 -c 'import kazoo, puresasl, kerberos' 2>/dev/null; } ||
                packages krb5-kdc krb5-admin-server krb5-user python3-kazoo python3-pure-sasl python3-kerberos ;;
    esac
}
