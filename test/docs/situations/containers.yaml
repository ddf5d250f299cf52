hosts: [quay]
guest: none
before: |
  lab registry
  mkdir /mnt/media
  touch /mnt/media/holiday.mp4
commands:
  curl -sI http://localhost:8080/:
    eventually: true
  godwit run films --image nginx --folder media:/films:
    eventually: true
  godwit vm exec blog --sidecar writer -- ls /out/index.html:
    eventually: true
  godwit image import debian-root ./rootfs.tar.xz:
    # The init of BusyBox stands for Debian's.
    before: |
      mkdir -p rootfs/{bin,etc,sbin}
      godwit vm cp web:/bin/busybox rootfs/bin/
      chmod 755 rootfs/bin/busybox
      ln -s busybox rootfs/bin/sh
      ln -s ../bin/busybox rootfs/sbin/init
      echo '::respawn:/bin/busybox sleep 1000' > rootfs/etc/inittab
      tar -C rootfs -cJf rootfs.tar.xz .
  godwit image kernel: &kernel
    lacks: Debian's package sources; test/drills/containers/small-vm.test.ts runs such a container
  godwit run sandbox --image nginx --isolation vm: *kernel
