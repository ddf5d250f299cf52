#!/bin/sh
# Builds a Linux guest for UEFI as a raw disk: Debian's signed shim, GRUB and kernel, and BusyBox with a shell on the console. It has no
# driver for virtio until `modprobe` is typed there. On Debian; installs nothing.
#
#   uefi-linux.sh FOLDER IMAGE.raw amd64|arm64
set -eu
export LC_ALL=C MTOOLS_SKIP_CHECK=1
work=$(realpath "$1") image=$(realpath -m "$2") arch=$3
case $arch in amd64) efi=x64 console=ttyS0 ;; *) efi=aa64 console=ttyAMA0 ;; esac
cd "$work"
mkdir -p lists/partial host root/bin root/dev root/proc root/sys esp/EFI/BOOT esp/EFI/debian
(cd host && apt-get -qq -o APT::Sandbox::User=root download mtools busybox-static && for each in *.deb; do dpkg -x "$each" .; done)
PATH=$PATH:$work/host/usr/bin:$work/host/bin

apt="-qq -o Dir::State::lists=$work/lists -o Dir::State::status=/dev/null -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache=
  -o APT::Architecture=$arch -o APT::Architectures=$arch -o Acquire::Languages=none -o APT::Sandbox::User=root"
apt-get $apt update
kernel=$(apt-cache $apt depends "linux-image-$arch" | awk '/Depends/ { print $2; exit }')
apt-get $apt download "$kernel" busybox-static shim-signed "grub-efi-$arch-signed"
for each in *.deb; do dpkg -x "$each" all; done

version=${kernel#linux-image-}
mkdir -p "root/lib/modules/$version"
add() {
  for file in $(find all -name "$1.ko*"); do
    cp "$file" "root/lib/modules/$version"
    for other in $(xzcat -f "$file" | tr '\0' '\n' | sed -n 's/^depends=//p' | tr , ' '); do add "$other"; done
  done
}
for name in ahci sd_mod sr_mod e1000e efivarfs button evdev crc64_rocksoft_generic virtio_pci virtio_blk virtio_scsi virtio_net; do add $name; done
busybox depmod -b root "$version"
cp "$(find all -type f -path '*bin/busybox')" root/bin
printf '#!/bin/sh\nsync\npoweroff -f\n' | install -D /dev/stdin root/etc/acpi/PWRF/00000080
install /dev/stdin root/init <<'INIT'
#!/bin/busybox sh
/bin/busybox --install -s /bin
mount -t devtmpfs dev /dev
mount -t proc proc /proc
mount -t sysfs sys /sys
for name in crc64_rocksoft_generic ahci sd_mod sr_mod e1000e efivarfs button evdev; do modprobe $name; done
mount -t efivarfs efi /sys/firmware/efi/efivars
acpid -l /dev/null -p /acpid.pid
echo 'guest: ready'
while read -r line; do eval "$line"; done
INIT

(cd root && find . | busybox cpio -o -H newc 2>/dev/null) >esp/initrd
cp all/boot/vmlinuz-* esp/linux
cp "all/usr/lib/shim/shim$efi.efi.signed" "esp/EFI/BOOT/boot$efi.efi"
cp all/usr/lib/grub/*-signed/"grub$efi.efi.signed" "esp/EFI/BOOT/grub$efi.efi"
printf 'linux /linux console=%s quiet mitigations=off no_timer_check cryptomgr.notests\ninitrd /initrd\nboot\n' $console >esp/EFI/debian/grub.cfg
# One partition from 1 MiB on: flag, type, first sector, sectors.
perl -e "print pack 'x446 C x3 C x3 V V x48 v', 0, 0xef, 2048, 129024, 0xaa55" >disk.raw
truncate -s 64M disk.raw
mformat -i disk.raw@@1M -T 129024 -h 64 -s 32 ::
mcopy -s -i disk.raw@@1M esp/* ::
cp --sparse=always disk.raw "$image.$$"
mv "$image.$$" "$image"
