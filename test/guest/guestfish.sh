#!/bin/bash
# Builds a folder with Debian's guestfish, its libraries and the ready-made disk of its helper VM. The program FOLDER/guestfish
# then works on a host that has no kernel image and no package database. Run this script as root on Debian. It installs the
# packages in a temporary overlay of the system, so the system itself does not change.
#
#   guestfish.sh WORK FOLDER
set -eu
[ $$ = 1 ] || exec unshare --pid --mount-proc --kill-child "$0" "$@"
work=$(realpath "$1")
result=$(realpath -m "$2")

mkdir -p "$work"/root/{boot,dev,proc,run,out/lib}
cd "$work/root"
mkdir -m 1777 tmp
for folder in /etc /usr /var /bin /sbin /lib*; do
  if [ -L "$folder" ]; then
    cp -a "$folder" .
  else
    mkdir -p ".$folder" "$work/changes$folder" "$work/work$folder"
    mount -t overlay -o "lowerdir=$folder,upperdir=$work/changes$folder,workdir=$work/work$folder,volatile" system ".$folder"
  fi
done
mount -t proc -o ro proc proc
mount -t tmpfs -o mode=755 dev dev
cp -a /dev/{null,zero,random,urandom,fd} dev
cp --remove-destination /etc/{hosts,resolv.conf} etc
# This policy keeps the packages from starting their services.
printf '#!/bin/sh\nexit 101\n' >usr/sbin/policy-rc.d
chmod 755 usr/sbin/policy-rc.d

cat >build <<'BUILD'
export DEBIAN_FRONTEND=noninteractive LC_ALL=C TMPDIR=/tmp PATH=/usr/sbin:/usr/bin:/sbin:/bin
apt-get -qq install --no-install-recommends guestfish
apt-get -qq -o APT::Sandbox::User=root download "$(apt-cache depends linux-image-cloud-amd64 | awk '/Depends/ { print $2; exit }')"
dpkg --fsys-tarfile linux-image-*.deb | tar -x --keep-directory-symlink
depmod "$(ls boot | sed -n 's/^vmlinuz-//p')"
supermin --build --copy-kernel --format ext2 --size 1G -o /out/appliance /usr/lib/x86_64-linux-gnu/guestfs/supermin.d
# This file tells libguestfs to use the disk as it is.
touch out/appliance/README.fixed
ldd /usr/bin/guestfish | grep -o '/[^ ]*' | xargs cp -t out/lib /usr/bin/guestfish
BUILD
chroot . /bin/sh -eu /build </dev/null

cat >out/guestfish <<'WRAPPER'
#!/bin/sh
own=$(dirname "$(realpath "$0")")
export LIBGUESTFS_PATH="$own/appliance"
exec "$own/lib/ld-linux-x86-64.so.2" --library-path "$own/lib" "$own/lib/guestfish" "$@"
WRAPPER
chmod 755 out/guestfish
part=$result.${work##*/}
mv out "$part"
mv -T "$part" "$result"
