#!/bin/sh
# Unpacks Debian 13's QEMU beside the installed one, and prints a folder for the beginning of PATH: it has qemu-system-x86_64, qemu-img,
# qemu-nbd and qemu-storage-daemon. QEMU before 9.0 loses writes of a busy guest that migrates under TCG.
# Downloads 60 MB once, and changes nothing else.
#
#   PATH=$(test/guest/qemu-10.sh [FOLDER [aarch64]]):$PATH
set -eu
system=qemu-system-${2:-x86_64}
case ${2:-} in aarch64) emulator=qemu-system-arm ;; *) emulator=qemu-system-x86 ;; esac
folder=$(realpath -m "${1:-${XDG_CACHE_HOME:-$HOME/.cache}/godwit-qemu-10${2:+-$2}}")
# Tests that begin at the same time wait for one download.
mkdir -p "${folder%/*}"
exec 9>"$folder.lock"
flock 9
[ -e "$folder/bin/qemu-storage-daemon" ] && echo "$folder/bin" && exit

work=$folder.part
rm -rf "$work"
mkdir -p "$work/lists/partial" "$work/debs/partial" "$work/root" "$work/bin"
# What is installed does not count, so that every library is downloaded.
: >"$work/status"
mirror=$(apt-get indextargets --format '$(REPO_URI)' | head -n 1)
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror trixie main" >"$work/sources.list"
apt() {
  apt-get -qq -o Dir::State::lists="$work/lists" -o Dir::State::status="$work/status" -o Dir::Cache::archives="$work/debs" \
    -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache= -o Dir::Etc::sourcelist="$work/sources.list" -o Dir::Etc::sourceparts=- \
    -o Acquire::Languages=none -o APT::Sandbox::User=root -o Debug::NoLocking=1 "$@" >&2
}
apt update
apt install --download-only --yes --no-install-recommends $emulator qemu-utils
for package in "$work"/debs/*.deb; do dpkg -x "$package" "$work/root"; done

# The programs run with their own loader and libraries. Its name hides the guests from the check that no other data folder of the host
# runs the same VM: peers on one machine can move a running guest between them.
libraries=root/usr/lib/x86_64-linux-gnu
for program in "$system" qemu-img qemu-nbd qemu-storage-daemon; do
  data=
  [ "$program" != "$system" ] ||
    data="-L $folder/root/usr/share/qemu -L $folder/root/usr/share/seabios -L $folder/root/usr/lib/ipxe/qemu"
  cat >"$work/bin/$program" <<WRAPPER
#!/bin/sh
export QEMU_MODULE_DIR=$folder/$libraries/qemu
exec $folder/$libraries/ld-linux-x86-64.so.2 --library-path $folder/$libraries $folder/root/usr/bin/$program $data "\$@"
WRAPPER
  chmod 755 "$work/bin/$program"
done
rm -rf "$work/debs" "$work/lists" "$work/status" "$work/sources.list" "$folder"
mv "$work" "$folder"
echo "$folder/bin"
