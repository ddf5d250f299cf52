#!/bin/sh
# The first process of User-mode Linux (user-mode-host.ts). It starts an NFS server on loopback, runs the script `command` of the shared
# folder, and powers off. The kernel's command line sets FOLDER to that folder's path on the real machine.
export PATH=/usr/sbin:/usr/bin HOME=/root
share() { mkdir -p "$2" && mount -t hostfs -o "$1,$2" none "$2"; }
(
  set -e
  mount -t proc proc /proc
  mount -t sysfs sys /sys
  mount -t cgroup2 cgroup /sys/fs/cgroup
  mkdir /dev/pts /dev/shm
  mount -t devpts pts /dev/pts
  for folder in /run /dev/shm /tmp; do mount -t tmpfs -o size=90% memory $folder; done
  ln -s /proc/self/fd /dev/fd
  ln -s fd/0 /dev/stdin
  share rw "$FOLDER"
  while read -r folder; do share ro "$folder"; done <"$FOLDER/shares"
  mount --bind /usr/lib/uml/modules /lib/modules
  mount --make-rshared /
  modprobe -a loop tun fuse nbd nfsd nfsv3 nfsv4
  ip link set lo up
  hostname lab
  echo '127.0.0.1 localhost lab' >/etc/hosts

  mount -t nfsd nfsd /proc/fs/nfsd
  mkdir /run/rpcbind
  rpcbind
  rpc.statd --no-notify
  # With this option, which is Debian's default, the server ignores the supplementary groups of its clients.
  rpc.mountd --manage-gids
  # A new server has no clients that could reclaim their locks, so its grace period would only delay the first file.
  rpc.nfsd --grace-time 10 8
  sh "$FOLDER/command"
)
echo $? >"$FOLDER/status"
cp -r /tmp/godwit-faults-* "$FOLDER" 2>/dev/null
sync -f "$FOLDER"
busybox poweroff -fn
