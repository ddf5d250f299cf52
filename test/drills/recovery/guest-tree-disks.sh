# Fills the disks of guest-tree.test.ts. It runs in the appliance of libguestfs, which has the tools of all these file systems.
#
#   sda  a Linux server with many kinds of file system    sdc, sdd, sde  a container's image, changes and volume
#   sdb  a Windows system, and a BitLocker volume
set -eux
put() { mkdir -p "$(dirname "$1")" && echo "$2" >"$1"; }
disk() { realpath "/dev/disk/guestfs/$1"; }
linux=$(disk linux) windows=$(disk windows)
printf 'label: gpt\n,128M\n,16M\n,16M\n,4M\n,4M\n,16M\n,8M\n' | sfdisk -q "$linux"
printf ',16M\n,\n' | sfdisk -q "$windows"
udevadm settle
mkdir /m && cd /

mkfs.btrfs -q -L root "${linux}1" && mount "${linux}1" /m
for name in @ @home @snapshots; do btrfs subvolume create /m/$name; done
mkdir /m/@/bin /m/@/home /m/@/data /m/@/win /m/@/lvm /m/@/raid
for folder in var/www opt vault broken 'nas [1]' tmp; do put "/m/@/$folder/page" hidden; done
put /m/@/etc/motd hidden
put /m/@/etc/version old
put /m/@home/anna/notes notes
ln -s /vault/page /m/@/link
cat >/m/@/etc/fstab <<'FSTAB'
LABEL=root / btrfs subvol=@
/data/www /var/www none bind
/data/motd /etc/motd none bind
LABEL=root /home btrfs subvol=/@home,compress=zstd
LABEL=Büro\040disk /data ext4 defaults
/dev/vda3 /win ntfs defaults
/dev/mapper/vault /vault ext4 nofail
LABEL=broken /broken ext4 nofail
/dev/mapper/my--group-files /lvm ext4 defaults
/dev/md3 /raid ext4 defaults
nas:/a /nas\040[1] nfs defaults
tmpfs /tmp tmpfs defaults
FSTAB
put /m/@/etc/systemd/system/opt.mount "$(printf '[Mount]\nWhat=/data/opt.img\nWhere=/opt')"
mkdir /m/@/etc/systemd/system/local-fs.target.wants
ln -s /etc/systemd/system/opt.mount /m/@/etc/systemd/system/local-fs.target.wants
btrfs subvolume snapshot -r /m/@ /m/@snapshots/1
btrfs subvolume snapshot /m/@ /m/@before
put /m/@/etc/version current
umount /m

put /seed/page current
mkfs.ext4 -q -L 'Büro disk' "${linux}2" && mount "${linux}2" /m
put /m/www/page current
put /m/motd current
mkfs.ext2 -q -d /seed /m/opt.img 256K
put /m/wages secret && chmod 600 /m/wages && setfacl -m u:33:rw /m/wages
put /m/ping program && setcap cap_net_raw=ep /m/ping
echo login | dd of=/m/lastlog bs=1M seek=4096
umount /m

mkfs.ntfs -qf "${linux}3" && mount "${linux}3" /m && put /m/page current && umount /m
printf secret | cryptsetup luksFormat -q --type luks1 --pbkdf-force-iterations 1000 "${linux}4" -
mkfs.ext4 -q -L broken "${linux}5" && debugfs -w -R 'clri <2>' "${linux}5"
vgcreate -q my-group "${linux}6" && lvcreate -q -L 4M -n files my-group && mkfs.ext4 -q -d /seed /dev/my-group/files
mdadm --create /dev/md3 --run --homehost=web --level=1 --force --raid-devices=1 "${linux}7" && mkfs.ext4 -q -d /seed /dev/md3

mkfs.ntfs -qf "${windows}1" && mount "${windows}1" /m
mkdir -p /m/Windows/System32/config
put /m/Users/Jürgen/Offer.docx offer
umount /m
# These are the first bytes of a volume of Windows Vista's BitLocker.
printf '\353\122\220-FVE-FS-' | dd of="${windows}2"

mkdir /image /root-of
mount "$(disk image)" /image
mkfs.ext4 -q -L godwit "$(disk changes)" && mount "$(disk changes)" /m && mkdir /m/files /m/work
modprobe overlay
mount -t overlay -o lowerdir=/image,upperdir=/m/files,workdir=/m/work,metacopy=off,index=on,redirect_dir=on overlay /root-of
rm /root-of/deleted && echo current >/root-of/changed && mv /root-of/before /root-of/after
umount /root-of /m
put /volume/files/photo current
put /volume/files/part/page current
mkfs.ext4 -q -L godwit -d /volume "$(disk volume)"
sync
