hosts: [quay, mast]
guest: none
config:
  quay:
    transfer: { limits: [{ rate: 20Mbit }] }
before: |
  lab qcow2 tiny.qcow2
  qemu-img convert -O raw tiny.qcow2 archive.raw
  head -c 128M /dev/urandom >> archive.raw
  godwit image import archive archive.raw
commands:
  godwit vm create files --image archive --early --yes:
    # The guest may start before the download has a measured speed.
    varies: (?<=to come)( in about \d+ \w+)?
  godwit status:
    before: lab until 'godwit status | grep "in about"'
  godwit vm snapshot create files first:
    - exit: 4
  godwit wait files --for complete --timeout 6h:
    seconds: 240
