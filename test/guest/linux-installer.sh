#!/bin/sh
# Builds an ISO file that installs the small Linux guest (small-linux.sh) on a first disk of 512 MiB or more. The installer asks for
# root's password on the serial console, and the installed system has a login there. As root on Debian; installs nothing.
#
#   linux-installer.sh FOLDER IMAGE.iso
set -eu
work=$(realpath "$1") image=$(realpath -m "$2")
"$(dirname "$0")/small-linux.sh" "$work" "$work/small.raw"
cd "$work"
apt-get -qq -o APT::Sandbox::User=root download genisoimage isolinux libmagic1
for package in ./genisoimage*.deb ./isolinux*.deb ./libmagic1*.deb; do dpkg -x "$package" all; done

# The installer has the system in its memory, so it needs no driver for the CD-ROM drive.
sed -i 's|respawn:/bin/sh|respawn:/bin/getty 115200 ttyS0|' root/etc/inittab
head -c 25M disk.raw >first/boot.raw
cp -a root first/system
install /dev/stdin first/init <<'INIT'
#!/busybox sh
set -e
/busybox mkdir /bin
/busybox --install -s /bin
for module in /modules/*; do insmod $module; done
mount -t devtmpfs dev /dev
echo 'installer: choose a password for root'
read -r password
cat /boot.raw >/dev/vda
blockdev --rereadpt /dev/vda
mke2fs -F -b 4096 -i 131072 /dev/vda2 >/dev/null
mount -t ext4 /dev/vda2 /new
cp -a /system/. /new
sed -i "s|^root:\*|root:$(mkpasswd -m md5 "$password")|" /new/etc/passwd
umount /new
echo 'installer: done'
reboot -f
INIT

mkdir disc
cp all/usr/lib/ISOLINUX/isolinux.bin all/usr/lib/syslinux/modules/bios/ldlinux.c32 disc
cp all/boot/vmlinuz-* disc/linux
(cd first && find . | ./busybox cpio -o -H newc 2>/dev/null) | gzip -1 >disc/initrd
printf 'DEFAULT install\nLABEL install\n  LINUX /linux\n  INITRD /initrd\n  APPEND console=ttyS0,115200 quiet no_timer_check\n' >disc/isolinux.cfg
LD_LIBRARY_PATH=all/usr/lib/x86_64-linux-gnu all/usr/bin/genisoimage -quiet -o "$image.$$" -b isolinux.bin -c boot.cat \
  -no-emul-boot -boot-load-size 4 -boot-info-table disc
mv "$image.$$" "$image"
