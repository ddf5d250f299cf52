# The page creates web itself. Its script founds the mesh, so that no Debian server boots before the page begins.
hosts: []
guest: debian
config: { quay: { capacity: { cpus: 8, memoryMiB: 16384, diskGiB: 500 } } }
before: |
  godwit init --site harbour
  systemctl start godwit
  level=$(node -p "require('/usr/lib/godwit/protocols/features.ts').FEATURE_LEVEL")
  lab until "godwit raft list -o json | jq -e 'all(.items[]; .level == $level)'"
  lab iso debian.iso
  mkdir -p ~/.ssh
  ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519
commands:
  godwit vm create web --image debian:13 --memory 2GiB --disk-size 20GiB:
    varies: password \w+
  godwit vm ssh web -- whoami:
    eventually: true
  godwit vm console web:
    endless: true
  godwit vm show web --user-data:
    varies: 'password: .*'
  godwit vm exec web -- systemctl is-active qemu-guest-agent:
    eventually: true
  godwit vm restart web:
    # The page does not use the image's database, which slows the boot down.
    before: godwit vm exec web 'cd /etc/systemd/system/multi-user.target.wants && rm -f ledger.service postgresql.service'
  godwit vm show web:
    before: lab until 'godwit vm exec web -- ip -4 route | grep default'
    varies: '[0-9a-f]*[.:][0-9a-f.:]{5,}'
  godwit vm forward web 8080:80:
    endless: true
  godwit vm exec web -- mkfs.ext4 -q /dev/disk/by-id/virtio-disk1:
    eventually: true
  godwit vm create wiki --disk 20GiB --memory 2GiB --nic user --cdrom ./debian.iso:
    # The page is done with this guest, whose boot would take most of the CPU.
    before: godwit vm stop web --kill
  godwit vm console wiki --vnc:
    endless: true
  godwit vm set wiki --eject:
    before: lab until 'godwit vm logs wiki | grep "godwit-guest count"'
  godwit vm export wiki ./wiki:
    before: godwit vm stop db --kill
