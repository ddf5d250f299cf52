hosts: [quay]
before: godwit vm stop web
commands:
  grep -B 1 '"frozen"' /var/lib/godwit/disks/vms/ID/disks.json:
    # The link stands for the id that the reader writes in place of ID.
    before: cd /var/lib/godwit/disks/vms && ln -s * ID
    exit: 1
