#!/bin/bash
# Builds an OCI archive with versions of one image in three layers: Debian; nginx and Python; a small program. As root on Debian.
#
#   container-updates.sh FOLDER FILE.tar
#
# Its tags: `first`; `rebuilt`, whose second layer has new file times; `patched`, with Debian's security updates of today.
set -euo pipefail
export LC_ALL=C
file=$(realpath -m "$2")
cd "$1"
command -v mmdebstrap >/dev/null || apt-get -qq install -y mmdebstrap >/dev/null
mirror=$(apt-get indextargets --format '$(REPO_URI)' | sed -n 1p | cut -d/ -f1-3)

# Makes the tree NAME, its first layer NAME.tar, and the list of the second layer's files.
build() {
  local name=$1 list='find . -xdev ! -path "./dev/*" -printf "%p\t%s %Ts\n" | sort'
  shift
  unshare --mount --pid --fork mmdebstrap --quiet --mode=root --variant=minbase --dpkgopt=force-unsafe-io \
    --dpkgopt=path-exclude=/usr/share/{doc,man,locale}/\* \
    --customize-hook="cd \"\$1\"; $list >../before; tar --one-file-system --exclude='./var/lib/apt/lists/*' --exclude='./var/cache/apt/*' --exclude='./dev/*' -cf ../$name.tar ." \
    --customize-hook='APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get -qq -o DPkg::Chroot-Directory="$1" install -y nginx-light python3 ca-certificates >/dev/null 2>&1' \
    bookworm "$name" "deb $mirror/debian bookworm main" "$@"
  (cd "$name" && eval "$list") | comm -13 before - | cut -f1 >"$name.files"
  umoci raw add-layer --image oci:empty --tag "$name" "$name.tar"
}

# version TAG TREE [FLAGS of tar]
version() {
  tar -C "$2" --no-recursion "${@:3}" -cf layer.tar -T "$2.files"
  umoci raw add-layer --image "oci:$2" --tag "$1" layer.tar
  tar -C "$2/usr/lib/python3.11" --transform 's,^,app/,' -cf layer.tar email http json
  umoci raw add-layer --image "oci:$1" layer.tar
  umoci config --image "oci:$1" --config.cmd bash
}

umoci init --layout oci
umoci new --image oci:empty
build old
build new "deb $mirror/debian-security bookworm-security main"
version first old
version rebuilt old --mtime now
version patched new
tar -C oci -cf "$file.$$" .
mv "$file.$$" "$file"
