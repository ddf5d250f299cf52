hosts: [quay]
before: for disk in bulk new; do mkdir /mnt/$disk; mount -t tmpfs -o size=100G,mode=755 $disk /mnt/$disk; done
commands:
  godwit image prune --dry-run:
    before: godwit vm export web ./web
  godwit vm create archive --image debian:13 --pool bulk:
    eventually: true
  systemctl start godwit:
    before: mount --bind /mnt/new /mnt/bulk
  godwit vm start web archive:
    eventually: true
  godwit df:
    # The two VMs are sorted by their sizes, which are nearly equal.
    varies: archive|web
