#!/bin/sh
# Runs a program as an unprivileged user, with a view of its own of the folders that this user may not enter (private-view.ts). Runs as
# root in a new mount namespace, and becomes the program: the process id stays the same.
#
#   confine.sh STAGE USER GROUPS CAPABILITIES [STEP FROM TO]... -- PROGRAM ARGUMENT...
#
# STAGE is an empty folder, on which the view is put together. The steps, in their order:
#   file, folder   the view has FROM at TO
#   link           the view has a symbolic link to FROM at TO
#   device         the device TO is replaced by a copy that belongs to USER
#   cover          the folder TO is replaced by what the view has there
set -euf
keeper=$PPID user=$2 groups=$3 capabilities=$4
mount -n -t tmpfs -o mode=755,size=64k godwit "$1"
cd "$1"
shift 4

umask 022
while [ "$1" != -- ]; do
  to=./view$3
  [ -d "${to%/*}" ] || mkdir -p "${to%/*}"
  case $1 in
  file) [ -e "$to" ] || : >"$to" && mount -n --bind "$2" "$to" ;;
  folder) mkdir -p "$to" && mount -n --bind "$2" "$to" ;;
  link) ln -s "$2" "$to" ;;
  device) cp -a "$2" "$to" && chown "$user" "$to" && mount -n --bind "$to" "$3" ;;
  # By a relative path: an earlier cover may have hidden STAGE.
  cover) mount -n --no-canonicalize --rbind "$to" "$3" ;;
  esac || exit
  shift 3
done
shift
umask 077
cd /

# A change of user clears the death signal, so setpriv sets it again. If the keeper has died in between, the parent is another one.
exec setpriv --reuid "$user" --regid "$user" --groups "$groups" --no-new-privs \
  --bounding-set "$capabilities" --inh-caps "$capabilities" --ambient-caps "$capabilities" --pdeathsig KILL \
  /bin/sh -c '[ "$PPID" = "$0" ] && exec "$@"' "$keeper" "$@"
