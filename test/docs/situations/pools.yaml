hosts: [quay]
before: mkdir /mnt/bulk && mount -t tmpfs -o size=100G,mode=755 bulk /mnt/bulk
commands:
  godwit image prune --dry-run:
    before: godwit vm export web ./web
  godwit vm create archive --image debian:13 --pool bulk:
    eventually: true
