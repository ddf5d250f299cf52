# The host's end of a `vm cp` into a container (file-copy.ts). It unpacks beside the target, and replaces nothing until all has arrived.
#
#   sh -c SCRIPT unpack FOLDER NAME OWNERS MOUNTS MODES
#
# NAME: for the one entry of the archive, or empty. OWNERS: --same-owner or --no-same-owner. MOUNTS: the container's, each between two |.
# MODES: --same-permissions, or --no-same-permissions, with which tar leaves out the setuid and setgid bits.
folder=$1 name=$2 owners=$3 mounts=$4 modes=$5
trap exit TERM
arrived=$(mktemp -d "$folder/.godwit-cp-XXXXXX") || exit
trap 'rm -rf "$arrived"' EXIT
chown --reference="$folder" "$arrived" 2>&- && chmod --reference="$folder" "$arrived"
(
  # Without this, --no-same-permissions would take away more bits.
  [ "$modes" = --same-permissions ] || umask 0
  exec tar -x "$modes" --numeric-owner "$owners" -C "$arrived"
) || exit

fail() { echo "$1" >&2 && exit 2; }
is_folder() { [ -d "$1" ] && [ ! -L "$1" ]; }
each_in() {
  for entry in "$2"/* "$2"/.[!.]* "$2"/..?*; do
    [ ! -e "$entry" ] && [ ! -L "$entry" ] || "$1" "$entry" "$3/${entry##*/}" || return
  done
}
check() {
  if ! is_folder "$1"; then
    ! is_folder "$2" || fail "${2#.} is a folder, and a file cannot replace it"
  elif [ -d "$2" ]; then
    each_in check "$1" "$2"
  else
    [ ! -e "$2" ] && [ ! -L "$2" ] || fail "${2#.} is a file, and a folder cannot replace it"
  fi
}
merge() {
  if is_folder "$1" && [ -d "$2" ]; then
    each_in merge "$1" "$2" || return
    [ "$owners" = --no-same-owner ] || { chown --reference="$1" "$2" && chmod --reference="$1" "$2"; }
  elif [ ! -f "$2" ]; then
    mv -fT "$1" "$2"
  else
    case $mounts in
      # From outside of the container a rename would succeed, and end the mount.
      *"|${2#.}|"*) cat "$1" >"$2" ;;
      # To another disk mv copies, and would delete the old file first.
      *) part=${2%/*}/${arrived##*/}.part && { mv -T "$1" "$part" || ! rm -f "$part"; } && mv -fT "$part" "$2" ;;
    esac
  fi
}
rename() { check "$1" "$folder/$name" && merge "$1" "$folder/$name"; }

if [ -n "$name" ]; then
  each_in rename "$arrived"
else
  check "$arrived" "$folder" && merge "$arrived" "$folder"
fi
