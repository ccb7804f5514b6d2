# shellcheck shell=bash source=/dev/null
# Installs what the steps of scripts/test need. A test states a need by the name of a function need_NAME, which does nothing if
# its programs are present. Downloads go to the cache; system packages are installed only on request.

LOGS=target/test-logs
mkdir -p "$LOGS"

has() {
    local program
    for program in "$@"; do PATH="$PATH:/usr/sbin" command -v "$program" >/dev/null || return 1; done
}

# `scripts/test --install` sets OXKEEPER_INSTALL.
may_install() { [ "${OXKEEPER_INSTALL:-}" = 1 ] || [ "${CI:-}" = true ]; }

# explain_missing NAME...: says how to get these Debian packages.
explain_missing() {
    if may_install; then
        echo "system packages are missing, and this user cannot install them; on Debian and Ubuntu, run as root: apt-get install $*"
    else
        echo "system packages are missing; on Debian and Ubuntu, pass --install to scripts/test, or run as root: apt-get install $*"
    fi | tee "$LOGS/apt.log" >&2
}

# packages NAME...: installs Debian packages, if that was requested.
packages() {
    local sudo=()
    # A step has no terminal to ask for a password.
    [ "$(id -u)" = 0 ] || sudo=(sudo -n)
    if ! may_install || ! has apt-get || ! "${sudo[@]}" true 2>/dev/null; then
        MISSING+=("$@")
        explain_missing "$@"
        return 1
    fi

    echo "installing $*"
    # The lock keeps two steps from running apt at the same time. A step that is stopped must not leave dpkg half done.
    (
        flock 7
        trap '' TERM
        { [ -n "${APT_UPDATED:-}" ] || "${sudo[@]}" apt-get update -q; } &&
            "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends "$@"
    ) 7>"$LOGS/apt.lock" >"$LOGS/apt.log" 2>&1 || { tail -n 5 "$LOGS/apt.log" >&2; return 1; }
    APT_UPDATED=1
}

# need NAME[:ARGUMENT...]
need() {
    local words
    IFS=: read -ra words <<<"$1"
    declare -F "need_${words[0]}" >/dev/null || { echo "scripts/testing/install.sh has no function need_${words[0]}" >&2; return 1; }
    "need_${words[0]}" "${words[@]:1}"
}

# A test is skipped without one of these, which not every distribution has. Without any other need, it fails.
is_optional() { [[ $1 =~ ^(chromium|c_client|kdc|nftables|tmux)$ ]]; }

# install_all NEED...: runs beside the build, and before any server. It names all missing packages at once.
# After any other failure, the step that is affected tries again and reports it.
install_all() {
    local name required=()
    for name in ps "$@"; do
        # These are compiled, which has to wait for the build.
        [[ $name != release* ]] || continue
        MISSING=()
        need "$name" || is_optional "$name" || required+=("${MISSING[@]}")
    done

    [ ${#required[@]} != 0 ] || return 0
    mapfile -t required < <(printf '%s\n' "${required[@]}" | sort -u)
    explain_missing "${required[@]}"
    return 1
}

# ---- compilers and interpreters ----------------------------------------------------------------

need_cc() { has cc make || packages build-essential; }
need_rust() {
    { has cc make && pkg-config --exists openssl 2>/dev/null; } || packages build-essential pkg-config libssl-dev || return 1
    has cargo || { may_install && packages rustup && rustup default stable; } || { echo "Rust is missing: install it with rustup" >&2; return 1; }
}
need_rust_linters() {
    { cargo fmt --version && cargo clippy --version; } >/dev/null 2>&1 && return
    may_install || { echo "rustfmt or clippy is missing: pass --install to scripts/test, or run: rustup component add rustfmt clippy" >&2; return 1; }
    rustup component add rustfmt clippy
}
# The feature vendored-openssl needs these modules.
need_perl() { perl -MFindBin -MIPC::Cmd -e 1 2>/dev/null || packages perl; }
need_venv() { python3 -c 'import venv, ensurepip' 2>/dev/null || packages python3-venv; }
need_go() { has go || packages golang-go; }

# need_java [POM...]: a JDK, Apache ZooKeeper, and the jars of these files in compat-tests/lib/poms.
need_java() {
    local names=()
    has javac || names+=(openjdk-25-jdk-headless)
    has mvn || names+=(maven)
    [ ${#names[@]} = 0 ] || packages "${names[@]}" || return 1
    (
        # Maven runs for a few seconds, too short for the JVM's optimizing compiler to pay off.
        export MAVEN_OPTS="-XX:TieredStopAtLevel=1 ${MAVEN_OPTS:-}"
        . compat-tests/lib/common.sh && for pom in zookeeper "$@"; do resolve "$pom" || exit 1; done
    )
}

# ---- programs of this project ------------------------------------------------------------------

# The examples `campaign` and `differential`. The step `build` compiles them, even if SERVER_CMD names the server.
need_examples() { need_rust; }
# need_release [COMMIT]: the program of an earlier release, by default the last one. Some compile their own OpenSSL.
need_release() { need_rust && need_git && need_perl && compat-tests/stress/partial/programs.sh "release${1:+-$1}" >/dev/null; }

# ---- tools -------------------------------------------------------------------------------------

need_ps() { has ps || packages procps; }
need_git() { has git || packages git; }
need_openssl() { has openssl || packages openssl; }
need_ip() { has ip tc || packages iproute2; }
need_nftables() { has ip tc nft || packages iproute2 nftables; }
need_strace() { has strace || packages strace; }
need_tmux() { has tmux || packages tmux; }
need_curl() { has curl || packages curl; }
need_postgresql() { compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || packages postgresql; }
need_rclone() { has curl rclone || packages curl rclone; }
need_file_systems() { has mkfs.ext4 mkfs.xfs xfs_io || packages e2fsprogs xfsprogs; }
need_btrfs() { has mkfs.btrfs || packages btrfs-progs; }
need_linters() { need_git && linters >/dev/null; }
need_ansible() { ansible_programs >/dev/null && openssh_programs >/dev/null; }
need_ansible_lint() { ansible_lint >/dev/null; }
need_cargo_deny() { cargo_deny >/dev/null; }

# ---- clients and other servers -----------------------------------------------------------------

need_kazoo() {
    need_venv || return 1
    # One of kazoo's requirements is compiled on the machine.
    [ -f "$(python3 -c 'import sysconfig; print(sysconfig.get_path("include"))')/Python.h" ] || packages python3-dev || return 1
    need_cc && (. compat-tests/lib/common.sh && install_kazoo)
}
need_c_client() { { has gcc && [ -e /usr/include/zookeeper/zookeeper.h ]; } || packages gcc libc6-dev libzookeeper-mt-dev; }
need_chromium() { has chromium chromedriver || packages chromium chromium-driver fonts-dejavu-core; }
need_kdc() {
    { has krb5kdc kinit && /usr/bin/python3 -c 'import kazoo, puresasl, kerberos' 2>/dev/null; } ||
        packages krb5-kdc krb5-admin-server krb5-user python3-kazoo python3-pure-sasl python3-kerberos
}
need_samba() {
    { has samba-tool kinit && [ -d /usr/share/samba/setup ]; } ||
        packages samba samba-ad-provision samba-dsdb-modules samba-vfs-modules winbind krb5-user
}

# ---- packages and images -----------------------------------------------------------------------

# Without root, the image is not built.
need_image_base() {
    [ "$(id -u)" = 0 ] || return 0
    has buildah debootstrap || packages buildah debootstrap || return 1
    (. compat-tests/lib/common.sh && . compat-tests/release/image/base.sh && WORK=$LOGS debian_base) || { cat "$LOGS/why"; return 1; }
}
need_package_linters() { has lintian rpmlint rpmbuild cpio || packages lintian rpmlint rpm cpio; }
need_cross_tools() { has rpmbuild qemu-aarch64 aarch64-linux-gnu-gcc || packages rpm qemu-user gcc-aarch64-linux-gnu libc6-dev-arm64-cross; }
need_qemu() { has mmdebstrap qemu-system-x86_64 debugfs || packages mmdebstrap qemu-system-x86 e2fsprogs; }
