#!/bin/sh
# Writes the system in ROOT to the disk image IMAGE, which boots with UEFI, Secure Boot or BIOS. It needs no loop device and mounts
# nothing. WORK is a folder for temporary files.
#
#   disk.sh ROOT IMAGE WORK
#
#   partition   start     content
#   1           1 MiB     GRUB's core for BIOS
#   2           2 MiB     the EFI system partition
#   3           130 MiB   FAT with the label GODWIT-JOIN, for the token. On the box, /etc/godwit/join leads there.
#   4           146 MiB   the root file system. It is last, so that it can grow.
set -eu
export LC_ALL=C
root=$1
image=$2
work=$3

EFI_START_MIB=2
JOIN_START_MIB=130
ROOT_START_MIB=146
# The margin holds the journal and the inodes of ext4, and what the first boot writes before the file system has grown.
root_mib=$(($(du -sm --apparent-size "$root" | cut -f 1) * 11 / 10 + 400))
root_uuid=$(cat /proc/sys/kernel/random/uuid)
efi_uuid=$(cat /proc/sys/kernel/random/uuid)
join_uuid=$(cat /proc/sys/kernel/random/uuid)

# fat BITS LABEL MIB: makes the file $work/LABEL
fat() { mkfs.vfat -C -F "$1" -n "$2" "$work/$2" $(($3 * 1024)) >/dev/null; }
# place FILE MIB
place() { dd if="$1" of="$image" bs=1M seek="$2" conv=notrunc,sparse status=none; }

# The token's partition has the type that Windows and macOS mount. The last MiB holds the copy of the partition table.
truncate --size $((ROOT_START_MIB + root_mib + 1))M "$image"
sfdisk --quiet --no-tell-kernel "$image" <<TABLE
label: gpt
start=1MiB, size=1MiB, type=21686148-6449-6E6F-744E-656564454649
start=${EFI_START_MIB}MiB, size=$((JOIN_START_MIB - EFI_START_MIB))MiB, type=C12A7328-F81F-11D2-BA4B-00A0C93EC93B, uuid=$efi_uuid
start=${JOIN_START_MIB}MiB, size=$((ROOT_START_MIB - JOIN_START_MIB))MiB, type=EBD0A0A2-B9E5-4433-87C0-68B6B72699C7, uuid=$join_uuid
start=${ROOT_START_MIB}MiB, size=${root_mib}MiB, type=4F68BCE3-E8CD-4DB1-96E7-FBCAF984B709
TABLE

# The token's partition is mounted only while it is used, so that a power cut does not damage it. It is mounted outside
# /etc/godwit, because a purge of the package deletes that folder.
mkdir -p "$root/boot/efi" "$root/etc/godwit" "$root/media/godwit-join"
ln -sfn /media/godwit-join "$root/etc/godwit/join"
cat >"$root/etc/fstab" <<FSTAB
UUID=$root_uuid / ext4 errors=remount-ro,x-systemd.growfs 0 1
PARTUUID=$efi_uuid /boot/efi vfat umask=077,nofail 0 2
PARTUUID=$join_uuid /media/godwit-join vfat umask=077,nofail,x-systemd.automount,x-systemd.idle-timeout=60 0 0
FSTAB

# This menu serves only the first boot, which runs update-grub.
mkdir -p "$root/boot/grub"
cp -r "$root/usr/lib/grub/i386-pc" "$root/usr/lib/grub/x86_64-efi" "$root/boot/grub"
rm -r "$root/boot/grub/x86_64-efi/monolithic"
. "$root/etc/default/grub.d/box.cfg"
cat >"$root/boot/grub/grub.cfg" <<MENU
insmod all_video
linux /vmlinuz root=UUID=$root_uuid ro $GRUB_CMDLINE_LINUX $GRUB_CMDLINE_LINUX_DEFAULT
initrd /initrd.img
boot
MENU

# Firmware without a boot entry starts EFI/BOOT/BOOTX64.EFI. Debian's signed GRUB reads EFI/debian/grub.cfg.
mkdir -p "$work/EFI/BOOT" "$work/EFI/debian"
cp "$root/usr/lib/shim/shimx64.efi.signed" "$work/EFI/BOOT/BOOTX64.EFI"
cp "$root/usr/lib/shim/mmx64.efi.signed" "$work/EFI/BOOT/mmx64.efi"
cp "$root/usr/lib/grub/x86_64-efi-signed/grubx64.efi.signed" "$work/EFI/BOOT/grubx64.efi"
cat >"$work/EFI/debian/grub.cfg" <<MENU
search.fs_uuid $root_uuid root
set prefix=(\$root)/boot/grub
configfile \$prefix/grub.cfg
MENU
fat 32 ESP $((JOIN_START_MIB - EFI_START_MIB))
mcopy -s -i "$work/ESP" "$work/EFI" ::
place "$work/ESP" $EFI_START_MIB

# grub-install needs a block device, so its steps for BIOS are done here. The boot sector gets the number of the core's first
# sector (2048) at byte 92, and that sector gets the number of the core's second sector (2049) at byte 500.
chroot "$root" grub-mkimage --format=i386-pc --prefix='(,gpt4)/boot/grub' biosdisk part_gpt ext2 >"$work/core"
printf '\001\010' | dd of="$work/core" bs=1 seek=500 conv=notrunc status=none
place "$work/core" 1
dd if="$root/usr/lib/grub/i386-pc/boot.img" of="$image" bs=440 count=1 conv=notrunc status=none
printf '\000\010' | dd of="$image" bs=1 seek=92 conv=notrunc status=none
# Two NOP instructions turn on GRUB's workaround for a BIOS that passes the wrong number of the boot disk.
printf '\220\220' | dd of="$image" bs=1 seek=102 conv=notrunc status=none

fat 16 GODWIT-JOIN $((ROOT_START_MIB - JOIN_START_MIB))
place "$work/GODWIT-JOIN" $JOIN_START_MIB

# The journal keeps its size when the file system grows, so it gets the size for a large disk.
mkfs.ext4 -qF -L root -U "$root_uuid" -J size=128 -E offset=$((ROOT_START_MIB * 1024 * 1024)) -d "$root" "$image" "${root_mib}M"
