hosts: [quay, mast]
guest: none
before: |
  # The default disk of a cloud image has 10 GiB, and would take long to copy.
  lab qcow2 tiny.qcow2
  godwit image import tiny tiny.qcow2
  godwit vm create web --image tiny --host quay
  mkdir /mnt/usb
commands:
  ansible site_hill -i inventory -u debian -m ping:
    lacks: the other program; test/drills/examples.test.ts runs it
  skopeo copy --sign-by release@example.org oci:app:1 docker://registry.example.org/app:1:
    lacks: the other program; test/drills/examples.test.ts runs it
  systemctl enable --now godwit-apply.timer:
    lacks: systemd; test/drills/examples.test.ts runs the service's commands
  journalctl -u godwit-apply:
    lacks: systemd; test/drills/examples.test.ts runs the service's commands
  godwit image import web-seed /mnt/usb/web/disk0.qcow2:
    before: ssh root@quay tar -C /mnt -c usb | tar -C /mnt -x
  godwit vm replica list -c name,site,newest:
    before: lab until 'godwit vm replica list | grep -q ^web'
