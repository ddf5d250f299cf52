#!/bin/sh
# Unpacks Debian's UEFI firmware for guests without installing it, and prints the folder that has what belongs in /usr/share.
#
#   ovmf.sh [qemu-efi-aarch64]
set -eu
package=${1:-ovmf}
folder=${XDG_CACHE_HOME:-$HOME/.cache}/godwit-$package
# Tests that begin at the same time wait for one download.
mkdir -p "${folder%/*}"
exec 9>"$folder.lock"
flock 9
if [ ! -d "$folder" ]; then
  work=$folder.part
  rm -rf "$work"
  mkdir -p "$work"
  (cd "$work" && apt-get -qq -o APT::Sandbox::User=root download "$package" >&2 && dpkg -x ./*.deb . && rm ./*.deb)
  mv "$work" "$folder"
fi
echo "$folder/usr/share"
