#!/bin/sh
# Builds the Debian server (debian-server.sh) as it is after some time in use: it has been booted and shut down cleanly, and its root
# file system has grown by GIB of tables. The kernel's ext4 places those files, as it would in the guest. The result is a qcow2 file
# that is compressed with zstd. As root; needs a loop device, and 1.3 times the size of the tables in free space.
#
#   grown-server.sh FOLDER IMAGE.qcow2 SERVER.qcow2 GIB
set -eu
export LC_ALL=C
PATH=$PATH:/usr/sbin:/sbin
own=$(realpath "${0%.sh}") work=$(realpath "$1") image=$(realpath -m "$2") server=$3 gib=$4
disk=$work/disk.raw root=$work/root log=$work/serial.log
ROOT_MIB=193 BOOT_S=900
offset=$((ROOT_MIB * 1048576)) disk_mib=$((4096 + gib * 1088))

# Runs a script in the root file system. The mount ends with the script, because it has a namespace of its own.
in_root() { unshare --mount sh -ec "mount -o loop,offset=$offset '$disk' '$root'; cd '$root'; $1; cd /; umount '$root'"; }

mkdir "$root"
qemu-img convert -O raw "$server" "$disk"
truncate -s "${disk_mib}M" "$disk"
echo ', +' | sfdisk -q -N 2 "$disk"
device=$(losetup --find --show --offset "$offset" "$disk")
# The inode tables are zeroed here, or else the guest would do that during each measured boot.
RESIZE2FS_FORCE_ITABLE_INIT=1 resize2fs -f "$device" >/dev/null || { losetup -d "$device" && exit 1; }
losetup -d "$device"

# The ledger's lines also go to a file in memory, so that a health check can see a commit without reading the disk.
cat >"$work/copy.conf" <<'UNIT'
[Service]
ExecStart=
ExecStart=/bin/sh -c '/usr/local/bin/ledger | tee /dev/shm/ledger'
UNIT
in_root "install -D -m 644 '$work/copy.conf' etc/systemd/system/ledger.service.d/copy.conf"

# The first boot makes the keys, the machine's id and the ledger's table.
: >"$log"
{
  timeout "$BOOT_S" sh -c "until grep -q 'ledger: has 5 rows' '$log'; do sleep 1; done" || :
  echo system_powerdown
} | timeout "$BOOT_S" qemu-system-x86_64 -machine q35,accel=tcg -m 512 -nodefaults -display none -serial "file:$log" -monitor stdio \
  -drive "file=$disk,format=raw,if=virtio,cache=unsafe" >/dev/null
grep -q 'reboot: Power down' "$log"

in_root "perl '$own/tables.pl' var/lib/postgresql/archive $gib"
qemu-img convert -c -O qcow2 -o compression_type=zstd "$disk" "$image.part"
mv "$image.part" "$image"
