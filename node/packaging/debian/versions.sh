#!/bin/sh
# Gives each installed version a folder of its own. A peer loads code, workers and scripts as long as it runs, and after an upgrade it
# runs on until its turn comes.
#
#   /usr/lib/godwit                  the files of the package, which dpkg replaces and removes
#   /usr/lib/godwit-versions/NAME    hard links to the files of one installation, or a release of the fleet of hosts
#   /usr/lib/godwit-versions/current link to the folder with which /usr/bin/godwit starts
#   /usr/lib/godwit-versions/proven  link to the folder of the version that dpkg has; it differs while a release is on trial
#   /usr/lib/godwit-versions/staged  link to the folder of the last release that was unpacked
#
#   versions.sh add VERSION   after dpkg has unpacked the files
#   versions.sh clean         removes the folders that have no link, and from which no process runs
#   versions.sh remove        removes all of them, before dpkg removes the package
#   versions.sh stage ARCHIVE ID any|newer   unpacks a release (node/drivers/common/release-archive.ts)
#   versions.sh use ID        makes the staged or the proven release the current one
#   versions.sh keep          has dpkg install the current release, which is then the proven one
set -e
PACKAGE=/usr/lib/godwit
VERSIONS=/usr/lib/godwit-versions
# The unit of a release is on trial with it. This file hides that of the package.
TRIAL_UNIT=/usr/local/lib/systemd/system/godwit.service

fail() {
  echo "$1" >&2
  exit 1
}

# point LINK FOLDER
point() {
  if [ "$2" -ef "$VERSIONS/$1" ]; then return; fi
  ln -sfn "$(basename "$(readlink -f "$2")")" $VERSIONS/new
  mv -T $VERSIONS/new "$VERSIONS/$1"
  sync $VERSIONS
}

release_of() { cat "$VERSIONS/$1/RELEASE" 2>/dev/null || :; }

add() {
  # dpkg replaces every file, so that one is a link to the present one says the same of the others.
  if ! [ $VERSIONS/current/node/godwit.js -ef $PACKAGE/node/godwit.js ]; then
    # The same version may be installed again while a peer runs it.
    folder=$(mktemp -d "$VERSIONS/$1.XXXXXX")
    # Not every filesystem has hard links.
    cp -al $PACKAGE/. "$folder" 2>/dev/null || cp -a --remove-destination $PACKAGE/. "$folder"
    chmod 755 "$folder"
    point current "$folder"
  fi
  point proven $VERSIONS/current
  # A release that was unpacked before may be older than this package, which `stage` has to check again.
  rm -f $TRIAL_UNIT $VERSIONS/staged
}

clean() {
  for folder in $VERSIONS/*/; do
    folder=${folder%/}
    if [ ! -d "$folder" ] || [ -L "$folder" ]; then continue; fi
    for link in current proven staged; do
      if [ "$folder" -ef $VERSIONS/$link ]; then continue 2; fi
    done
    # The Node of a process is in the folder of its version.
    for process in $(ls -l /proc/[0-9]*/exe 2>/dev/null | grep -F " $folder/" | grep -o '/proc/[0-9]*'); do
      # The process that writes the journal ends a moment after its peer, and does not keep the folder.
      if ! grep -qs hypercore/core-process "$process/cmdline" && [ -e "$process/exe" ]; then continue 2; fi
    done
    rm -rf "$folder"
  done
}

stage() {
  rm -f $VERSIONS/staged
  clean
  folder=$(mktemp -d $VERSIONS/release.XXXXXX)
  trap clean EXIT
  tar -tf "$1" node/cli/updater.js >/dev/null 2>&1 || fail 'the image is no Debian package of Godwit 0.2.0 or later'
  tar -xf "$1" -C "$folder" 2>/dev/null || fail "$VERSIONS has no room for the release"
  field() { sed -n "s/^$1: //p" "$folder/.package/DEBIAN/control"; }
  installed() { dpkg-query --show --showformat="\${$1}" godwit; }
  [ "$(field Architecture)" = "$(installed Architecture)" ] ||
    fail "the release is for $(field Architecture), and this host is $(installed Architecture)"
  [ "$3" = any ] || dpkg --compare-versions "$(field Version)" ge "$(installed Version)" ||
    fail "it has version $(installed Version), and the release is the older $(field Version)"
  [ "$(field Depends)" = "$(installed Depends)" ] || satisfy "$(field Depends)" >&2
  echo "$2" >"$folder/RELEASE"
  chmod 755 "$folder"
  sync -f "$folder"
  point staged "$folder"
}

satisfy() {
  export DEBIAN_FRONTEND=noninteractive GODWIT_KEEP=1
  # A power cut may have interrupted the last attempt. Without a mirror, what is installed may still be enough.
  dpkg --configure -a || :
  apt-get update || :
  apt-get satisfy --yes --fix-broken --no-remove --no-install-recommends "$1"
}

use() {
  if [ "$1" = "$(release_of proven)" ]; then
    point current $VERSIONS/proven
    rm -f $TRIAL_UNIT
  elif [ "$1" != "$(release_of current)" ]; then
    [ "$1" = "$(release_of staged)" ] || fail 'the release is not unpacked any more'
    mkdir -p ${TRIAL_UNIT%/*}
    cp $VERSIONS/staged/.package/usr/lib/systemd/system/godwit.service $TRIAL_UNIT.new
    sync $TRIAL_UNIT.new
    mv $TRIAL_UNIT.new $TRIAL_UNIT
    point current $VERSIONS/staged
  fi
  if [ -d ${TRIAL_UNIT%/*} ]; then sync ${TRIAL_UNIT%/*}; fi
  systemctl daemon-reload
}

keep() {
  if ! [ $VERSIONS/current -ef $VERSIONS/proven ]; then install_current; fi
  rm -f $TRIAL_UNIT
  systemctl daemon-reload
}

install_current() {
  work=$(mktemp -d $VERSIONS/keep.XXXXXX)
  trap clean EXIT
  cp -al $VERSIONS/current/.package "$work/tree"
  cp -al $VERSIONS/current/. "$work/tree$PACKAGE"
  rm -r "$work/tree$PACKAGE/.package" "$work/tree$PACKAGE/RELEASE"
  dpkg-deb -Znone --build "$work/tree" "$work/godwit.deb" >&2
  GODWIT_KEEP=1 DEBIAN_FRONTEND=noninteractive dpkg --install "$work/godwit.deb" >&2
  point proven $VERSIONS/current
}

mkdir -p $VERSIONS
exec 9<$VERSIONS
# The start of a peer runs `clean`, and must not wait.
if [ "$1" = clean ]; then flock --nonblock 9 || exit 0; else flock 9; fi
case $1 in
  add) add "$2" ;;
  clean) clean ;;
  remove) rm -rf $VERSIONS $TRIAL_UNIT ;;
  stage) stage "$2" "$3" "$4" ;;
  use) use "$2" ;;
  keep) keep ;;
esac
