#!/bin/sh
# Builds a Debian that can be a host of Godwit: its stock kernel, systemd, udev, QEMU, runc, and ufw and Docker, which are off. RESULT becomes
# a folder with `linux`, `initrd` and `root.raw`, which test/lab/emulated-host.ts boots. As root; takes two minutes.
#
#   debian-host.sh FOLDER RESULT SUITE [PACKAGE...]
set -eu
export DEBIAN_FRONTEND=noninteractive LC_ALL=C PATH=$PATH:/usr/sbin:/sbin
work=$(realpath "$1") result=$(realpath -m "$2")
root=$work/root first=$work/first out=$result.$$ suite=$3
shift 3

cd "$work"
# The kernel is only unpacked: its package would spend a minute on an initrd.
unshare --mount mmdebstrap --quiet --variant=essential --dpkgopt=force-unsafe-io \
  --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
  --include=systemd-sysv,udev,kmod,busybox-static,qemu-system-x86,qemu-utils,qemu-guest-agent,iproute2,nftables,procps,e2fsprogs,runc,slirp4netns,skopeo,umoci,erofs-utils \
  --include=adduser,debconf,libatomic1,libstdc++6,dbus,wireguard-tools,nftables,dnsmasq-base,ufw,docker.io ${1:+"--include=$*"} \
  --customize-hook='systemctl --root="$1" disable docker.service docker.socket containerd.service' \
  --customize-hook='export APT_CONFIG=$MMDEBSTRAP_APT_CONFIG
    apt-get -qq -o APT::Sandbox::User=root download $(apt-cache depends linux-image-amd64 | grep -om1 "linux-image-[0-9].*")' \
  "$suite" "$root" "deb $(apt-get indextargets --format '$(REPO_URI)' | head -n 1) $suite main"
dpkg -x linux-image-*.deb kernel
cp -al "$(find kernel -type d -path '*/lib/modules')" "$root/usr/lib/"
version=$(ls "$root/lib/modules")
(cd "$root/lib/modules/$version/kernel" && rm -rf sound drivers/gpu drivers/media drivers/net/wireless drivers/infiniband)
chroot "$root" depmod "$version"

mkdir -p "$first/modules" "$first/dev" "$first/new" "$out"
count=10
for module in $(chroot "$root" modprobe -S "$version" -aD virtio_pci virtio_blk crc32c_generic ext4 | awk '/^insmod/ && !seen[$2]++ { print $2 }'); do
  count=$((count + 1))
  xz -dcf "$root$module" >"$first/modules/$count"
done
cp "$root/bin/busybox" "$first"
install /dev/stdin "$first/init" <<'INIT'
#!/busybox sh
for module in /modules/*; do /busybox insmod $module; done
/busybox mount -t devtmpfs dev /dev
/busybox mount -t ext4 /dev/vda /new
exec /busybox switch_root /new /sbin/init
INIT
(cd "$first" && find . | ./busybox cpio -o -H newc 2>/dev/null) >"$out/initrd"
cp kernel/boot/vmlinuz-* "$out/linux"
echo lab >"$root/etc/hostname"
mkfs.ext4 -qF -d "$root" "$out/root.raw" 12G
mv -T "$out" "$result"
