#!/bin/bash
# Gives a machine of the lab its own files, as on a host where Godwit was just installed. It runs in that machine's mount
# namespace. Afterwards the machine can write only below DISK and SHARED, and to the checkout's cache of compiled code.
#
#   install.sh DISK SHARED CHECKOUT NODE QEMU RESOLVER
set -eu
[ "$(cat /proc/1/comm)" = sandbox.sh ]
disk=$1 shared=$2 checkout=$3 node=$4 qemu=$5 resolver=$6
mkdir -p "$disk"
cd "$disk"
mkdir -p {dev,proc,sys,run,home,media,mnt,srv} opt/{lab,qemu} var/{backups,cache,lib,log} .proc
mkdir -m 1777 tmp var/tmp
mkdir -m 700 root
ln -s /run var/run
mount --bind . .
cd "$disk"
for folder in /etc /usr /bin /sbin /lib*; do
  if [ -L "$folder" ]; then
    cp -a "$folder" .
  else
    mkdir -p ".$folder" "$disk.changes$folder" "$disk.work$folder"
    mount -t overlay -o "lowerdir=$folder,upperdir=$disk.changes$folder,workdir=$disk.work$folder,volatile" system ".$folder"
  fi
done
for folder in dev proc sys run; do mount --rbind /$folder $folder; done

# Settings of the kernel belong to the real machine. A container may mount /proc only while one mount of it is uncovered.
mount -t proc proc .proc
mount -o remount,bind,ro sys
for folder in proc/sys/{fs,kernel,vm}; do mount --bind -o ro $folder $folder; done
cat /proc/sys/kernel/random/uuid >.boot-id
mount --bind .boot-id proc/sys/kernel/random/boot_id

rm -rf etc/{godwit,qemu,default/godwit,environment,hosts,hostname,resolv.conf,localtime,machine-id} usr/share/godwit
tr -d - <.boot-id >etc/machine-id
hostname >etc/hostname
echo '127.0.0.1 localhost' >etc/hosts
echo "nameserver $resolver" >etc/resolv.conf
grep -q ^godwit: etc/group || echo godwit:x:471: >>etc/group
cp --remove-destination "$shared/certificate.pem" etc/ssl/certs/ca-certificates.crt

mount -t tmpfs -o mode=755 local usr/local
mkdir -p usr/local/{bin,sbin} usr/lib/godwit
cp "$checkout"/test/docs/lab/bin/* usr/local/bin
cp -r "$checkout/docs/examples" usr/share/godwit
for program in "$qemu"/bin/*; do sed "s|$qemu|/opt/qemu|g" "$program" >"usr/local/bin/${program##*/}"; done
touch usr/local/bin/node
chmod 755 usr/local/bin/*
ln -sf /usr/lib/godwit/node/godwit.js usr/bin/godwit
mount --bind -o ro "$node" usr/local/bin/node
mount --bind -o ro "$qemu" opt/qemu
mount --bind -o ro "$checkout" usr/lib/godwit
mount --bind "$checkout/node_modules/.cache" usr/lib/godwit/node_modules/.cache
mount --bind "$shared" opt/lab

pivot_root . mnt
PATH=/usr/bin:/bin
umount --lazy /mnt
