#!/usr/bin/env bash
# images.sh DIR BASE SOURCE PROGRAM: builds SOURCE/docker/Dockerfile with PROGRAM on the Debian tree BASE, and prints the
# image's tag. It writes this image and that of the pods' sandbox to DIR/images, for registry.py. It builds each only once.
set -euo pipefail
DIR="$1" BASE="$2" SOURCE="$3" PROGRAM="$4"
CONTEXT="$DIR/context"

buildah_() { buildah --storage-driver=vfs --root "$DIR/storage" --runroot "$DIR/storage-run" "$@"; }

# publish IMAGE TAG: without compression, which is slow under emulation.
publish() { buildah_ push -q --disable-compression "$1" "oci:$DIR/images/$1:$2"; }

build_base() {
    local container
    container="$(buildah_ from scratch)"
    tar -cC "$BASE" --exclude=./{dev,usr/share/{doc,info,locale,man}}'/*' . | tar -xC "$(buildah_ mount "$container")"
    buildah_ config --env PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "$container"
    buildah_ commit -q --rm "$container" base

    container="$(buildah_ from base)"
    buildah_ config --entrypoint '["sleep", "infinity"]' --user 65535 "$container"
    buildah_ commit -q --rm "$container" pause
    publish pause latest
}

build_oxkeeper() {
    buildah_ bud -q --isolation=chroot --build-arg BINARY=prebuilt --build-arg RUNTIME_IMAGE=localhost/base \
        -f "$CONTEXT/docker/Dockerfile" -t oxkeeper "$CONTEXT"
    publish oxkeeper "$1"
}

rm -rf "$CONTEXT"
mkdir -p "$DIR/images" "$CONTEXT/target/release"
tar -cC "$SOURCE" --exclude=docker/{helm,kubernetes} docker scripts conf LICENSE THIRD-PARTY-NOTICES .dockerignore | tar -xC "$CONTEXT"
strip -o "$CONTEXT/target/release/oxkeeper" "$PROGRAM"
tag="$(cd "$CONTEXT" && find . -type f -exec sha256sum {} + | sort | sha256sum | cut -c 1-12)"

[ -e "$DIR/images/pause/index.json" ] || build_base >&2
grep -qs "\"$tag\"" "$DIR/images/oxkeeper/index.json" || build_oxkeeper "$tag" >&2
echo "$tag"
