# A small Debian as a folder, since no registry of images may be reached. Sourced; needs root.

# debian_tools NAME...: programs that are packages of the same name. What fails is said in $WORK/why.
debian_tools() {
    local tool
    for tool in "$@"; do
        command -v "$tool" >/dev/null && continue
        "$ROOT/scripts/install-packages" "$@" >"$WORK/apt.log" 2>&1 && return
        tail -n 1 "$WORK/apt.log" >"$WORK/why"
        return 1
    done
}

# debian_base: the folder is in $BASE, made once. Programs that were linked on this machine run in it: it is the same
# release.
debian_base() {
    local release mirror
    release="$(. /etc/os-release && echo "$VERSION_CODENAME")"
    # The distribution's own repository: those of other vendors have the same release names. Without one, debootstrap has a default.
    mirror="$(. /etc/os-release && apt-get indextargets --format '$(REPO_URI)' "Origin: ${ID^}" "Release: $release" | grep -m 1 '^http')"
    BASE="$CACHE/image-base-$release"
    (
        flock 9
        [ ! -e "$BASE/.done" ] || exit 0
        note "bootstrapping Debian $release"
        rm -rf "$BASE"
        timeout -k 5 600 debootstrap --variant=minbase "$release" "$BASE" ${mirror:+"$mirror"} >"$WORK/debootstrap.log" 2>&1 ||
            { tail -n 1 "$WORK/debootstrap.log" >"$WORK/why"; exit 1; }
        rm -rf "$BASE"/var/cache/apt/archives/*.deb "$BASE"/var/lib/apt/lists/*
        touch "$BASE/.done"
    ) 9>"$BASE.lock"
}
