#!/bin/sh
# Unpacks Debian's UEFI firmware for guests without installing it, and prints the folder that has what belongs in /usr/share.
set -eu
folder=${XDG_CACHE_HOME:-$HOME/.cache}/godwit-ovmf
if [ ! -d "$folder" ]; then
  work=$folder.part
  rm -rf "$work"
  mkdir -p "$work"
  (cd "$work" && apt-get -qq -o APT::Sandbox::User=root download ovmf >&2 && dpkg -x ovmf_*.deb . && rm ovmf_*.deb)
  mv "$work" "$folder"
fi
echo "$folder/usr/share"
