#!/bin/sh
# Prints the path of an rclone that can serve S3. Debian 12's is too old, so it installs conda-forge's once, and changes nothing else.
set -eu
folder=${XDG_CACHE_HOME:-$HOME/.cache}/godwit-rclone
for program in "$(command -v rclone || true)" "$folder/bin/rclone"; do
  [ -x "$program" ] && "$program" serve --help | grep -q '^ *s3 ' && echo "$program" && exit
done
command -v micromamba >/dev/null || { echo 'install rclone 1.65 or later, or micromamba' >&2 && exit 1; }
micromamba create --yes --quiet --prefix "$folder" --override-channels --channel conda-forge rclone >&2
echo "$folder/bin/rclone"
