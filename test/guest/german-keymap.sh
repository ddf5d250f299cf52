#!/bin/sh
# Compiles the German layout of XKB into the format of BusyBox's loadkmap, as Debian does it for the console. Installs nothing.
#
#   german-keymap.sh FOLDER KEYMAP
set -eu
keymap=$(realpath -m "$2")
cd "$1"
apt-get -qq -o APT::Sandbox::User=root download kbd console-setup xkb-data
for package in ./*.deb; do dpkg -x "$package" .; done
perl usr/bin/ckbcomp -compact -I"$PWD/usr/share/X11/xkb" -model pc105 de >de.kmap
"$(find . -type f -path '*bin/loadkeys')" --unicode --bkeymap de.kmap >"$keymap.part"
mv "$keymap.part" "$keymap"
