#!/bin/sh
# Installs Debian 13 and Godwit for a box into the new folder ROOT. Many boxes are written from one image, so ROOT gets nothing that
# identifies a machine: no machine id, host name, SSH host key or peer identity. No account has a password.
#
#   system.sh ROOT GODWIT_DEB [PACKAGE...]
set -eu
export DEBIAN_FRONTEND=noninteractive LC_ALL=C
root=$1
deb=$2
files=$(dirname "$0")/files
shift 2

SYSTEM='systemd-sysv systemd-repart systemd-resolved systemd-timesyncd libnss-myhostname udev dbus kmod ca-certificates procps less nano'
BOOT='linux-image-amd64 initramfs-tools grub-cloud-amd64 dosfstools firmware-realtek intel-microcode amd64-microcode'
# The guides on networks between hosts and on watching disks need these.
FEATURES='dnsmasq-base nftables wireguard-tools smartmontools'
# The expression keeps the first alternative of each dependency, without its version.
needed=$(dpkg-deb --show --showformat='${Depends},${Recommends}' "$deb" | sed 's/ *[(|][^,]*//g')

# With a mount namespace of its own, an interrupted mmdebstrap leaves no mount behind.
GODWIT_DEB=$deb unshare --mount mmdebstrap --variant=minbase --architectures=amd64 --format=directory --dpkgopt=force-unsafe-io \
  --include="$SYSTEM $BOOT $FEATURES $needed $*" \
  --customize-hook='cp "$GODWIT_DEB" "$1/tmp/godwit.deb" && chroot "$1" dpkg --install /tmp/godwit.deb' \
  --customize-hook='chroot "$1" systemctl --quiet enable godwit systemd-networkd' \
  trixie "$root" - <"$files/etc/apt/sources.list.d/debian.sources"

# These are settings of the build, and copies from the machine that builds.
rm -f "$root"/etc/dpkg/dpkg.cfg.d/99mmdebstrap "$root"/etc/apt/sources.list "$root"/etc/apt/sources.list.d/*
ln -sf ../run/systemd/resolve/stub-resolv.conf "$root/etc/resolv.conf"
echo box >"$root/etc/hostname"
printf '127.0.0.1 localhost\n::1 localhost\n' >"$root/etc/hosts"

cp -r --no-preserve=mode "$files/." "$root"
ln -s ../box-bridge.service ../box-setup.service "$root/etc/systemd/system/multi-user.target.wants/"
# With this file, each update of GRUB's packages also updates the boot loaders for UEFI and BIOS on the disk.
touch "$root/etc/grub.d/enable_cloud"

rm -f "$root"/etc/ssh/ssh_host_* "$root/var/lib/dbus/machine-id" "$root/var/lib/systemd/random-seed"
# systemd fills an empty file at boot. If the file were missing, systemd would also ask for a time zone and a password.
: >"$root/etc/machine-id"
