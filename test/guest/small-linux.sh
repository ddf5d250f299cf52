#!/bin/sh
# Builds a small Linux guest as a raw disk: Debian's kernel, BusyBox, the QEMU guest agent, OpenSSH, iperf3, and with `database`
# PostgreSQL and mkfs.ext4. small-linux/ has what it starts. As root on Debian; takes seconds, and installs nothing.
#
#   small-linux.sh FOLDER IMAGE.raw [database]
set -eu
export LC_ALL=C MTOOLS_SKIP_CHECK=1
own=$(realpath "${0%.sh}") work=$(realpath "$1") image=$(realpath -m "$2") database=${3:-}
all=$work/all root=$work/root first=$work/first boot=$work/boot.img disk=$work/disk.raw
BOOT_MIB=24 DISK_MIB=512
PATH=$PATH:/usr/sbin:/sbin:$all/usr/bin:$all/usr/sbin:$all/sbin
export LD_LIBRARY_PATH="$all/usr/lib/x86_64-linux-gnu:$all/lib/x86_64-linux-gnu"

cd "$work"
needs() { apt-cache depends "$1" | awk '/Depends/ { print $2; exit }'; }
programs="qemu-guest-agent openssh-server openssh-client iperf3 perl-base ${database:+$(needs postgresql) e2fsprogs}"
# Libraries that the host has are taken from there. PostgreSQL needs LLVM only to compile queries.
libraries=$(apt-get install -s --no-install-recommends $programs | awk '/^Inst lib/ && !/llvm|z3|perl/ { print $2 }')
apt-get -qq -o APT::Sandbox::User=root download "$(needs linux-image-cloud-amd64)" busybox-static mtools syslinux syslinux-common \
  $programs $libraries
for package in ./*.deb; do dpkg -x "$package" "$all"; done
busybox=$(find "$all" -type f -path '*bin/busybox')

# Copies programs and modules to their places, with the libraries that they load.
add() {
  (cd "$all" && cp -a --parents "$@" "$root" && ldd "$@") | awk '$2 == "=>" { print $3 }' | sort -u | xargs -r cp -L -t "$root/lib"
}
mkdir -p "$root" "$first/modules" "$first/dev" "$first/new"
(cd "$root" && mkdir -p bin dev etc/ssh etc/acpi/PWRF lib lib64 proc root/.ssh run sys tmp var/log && chmod 1777 tmp && ln -s /run var/run)
cp -L /lib64/ld-linux-x86-64.so.2 "$root/lib64"
cp "$busybox" "$own"/* "$root/bin"
for name in $("$busybox" --list); do [ -e "$root/bin/$name" ] || ln -s busybox "$root/bin/$name"; done
cd "$all"
add usr/sbin/qemu-ga usr/sbin/sshd usr/bin/ssh-keygen usr/bin/iperf3 usr/bin/perl $(find usr/lib/openssh -name 'sshd-*')
printf 'root:*:0:0::/root:/bin/sh\nsshd:*:100:100::/run/sshd:/bin/false\npostgres:*:101:101::/data:/bin/sh\n' >"$root/etc/passwd"
echo '127.0.0.1 localhost' >"$root/etc/hosts"
echo 'HostKey /etc/ssh/key' >"$root/etc/ssh/sshd_config"
printf '::sysinit:/bin/start\nttyS0::respawn:/bin/sh\n::shutdown:/bin/umount -ar\n' >"$root/etc/inittab"
printf '#!/bin/sh\npoweroff\n' | install -D /dev/stdin "$root/sbin/shutdown"
ln -s /sbin/shutdown "$root/etc/acpi/PWRF/00000080"

if [ -n "$database" ]; then
  postgres=$(echo usr/lib/postgresql/*)
  add "$postgres/bin/postgres" "$postgres/bin/initdb" "$postgres/lib/plpgsql.so" "$postgres/lib/dict_snowball.so"
  # The mke2fs of BusyBox makes no journal.
  add $(find . -name mke2fs -o -name mkfs.ext4)
  cp -a --parents usr/share/postgresql "$root"
  install -d -o 101 -g 101 "$root/data" "$root/usr/share/zoneinfo"
  install -m 666 /dev/null "$root/dev/null"
  chroot --userspec 101:101 "$root" "/$postgres/bin/initdb" -D /data -A trust --no-sync --wal-segsize 1 >/dev/null
  echo 'host all all all trust' >>"$root/data/pg_hba.conf"
fi

count=10
for name in virtio virtio_ring virtio_pci_legacy_dev virtio_pci_modern_dev virtio_pci virtio_blk failover net_failover virtio_net \
  virtio_console rng-core virtio-rng button evdev; do
  count=$((count + 1))
  find "$all" -name "$name.ko*" -exec cp {} "$first/modules/$count" \;
done
cp "$busybox" "$first"
install /dev/stdin "$first/init" <<'INIT'
#!/busybox sh
for module in /modules/*; do /busybox insmod $module; done
/busybox mount -t devtmpfs dev /dev
/busybox mount -t ext4 /dev/vda2 /new
exec /busybox switch_root /new /bin/init
INIT

truncate -s "${BOOT_MIB}M" "$boot"
mformat -i "$boot" -T $((BOOT_MIB * 2048)) -h 64 -s 32 ::
mcopy -i "$boot" "$all"/boot/vmlinuz-* ::/linux
(cd "$first" && find . | "$busybox" cpio -o -H newc 2>/dev/null) | mcopy -i "$boot" - ::/initrd
# Freed memory is zeroed, so that a move does not send it. The timer check fails on a busy host.
line='console=ttyS0,115200 quiet nokaslr mitigations=off init_on_free=1 no_timer_check cryptomgr.notests'
printf 'DEFAULT small\nLABEL small\n  LINUX /linux\n  INITRD /initrd\n  APPEND %s\n' "$line" | mcopy -i "$boot" - ::/syslinux.cfg
syslinux --install "$boot"

# The boot code, and a table of two partitions: flag, type, first sector, sectors.
perl -0777 -ne "print pack 'a446 (C x3 C x3 V V)2 x32 v', \$_, 128, 14, 2048, $((BOOT_MIB * 2048)),
  0, 131, $(((BOOT_MIB + 1) * 2048)), $(((DISK_MIB - BOOT_MIB - 1) * 2048)), 0xaa55" "$all/usr/lib/syslinux/mbr/mbr.bin" >"$disk"
truncate -s "${DISK_MIB}M" "$disk"
dd if="$boot" of="$disk" bs=1M seek=1 conv=notrunc,sparse status=none
mkfs.ext4 -qF -b 4096 -E "offset=$(((BOOT_MIB + 1) * 1048576)),nodiscard,lazy_itable_init=0" -N 4096 -d "$root" "$disk" "$((DISK_MIB - BOOT_MIB - 1))M"
cp --sparse=always "$disk" "$image.$$"
mv "$image.$$" "$image"
