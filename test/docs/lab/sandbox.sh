#!/bin/bash
# The first process of a page's namespaces (sandbox.ts). It hides this machine's sockets and devices, runs its arguments, and
# reaps orphans meanwhile. /dev/kvm is hidden too, so that a page prints the same on every machine.
set -eu
[ $$ = 1 ]
mount -n -t tmpfs -o mode=755 run /run
mkdir /run/dev
mount -t tmpfs -o mode=755 dev /run/dev
cp -a /dev/{null,zero,full,random,urandom,tty,ptmx,net,fuse,loop-control,fd,stdin,stdout,stderr} /run/dev
# The disks of containers are loop devices.
for number in {0..63}; do mknod -m 600 /run/dev/loop$number b 7 $number; done
mkdir -m 1777 /run/dev/{pts,shm}
mount -t devpts -o newinstance,ptmxmode=666 pts /run/dev/pts
mount --move /run/dev /dev
ip link set lo up
"$@" &
wait $!
