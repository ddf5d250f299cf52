hosts: [quay, mast]
before: |
  head -c 4M /dev/urandom > router.raw
  qemu-img convert -O qcow2 router.raw router.qcow2
  ip address add 192.0.2.7/32 dev lo
