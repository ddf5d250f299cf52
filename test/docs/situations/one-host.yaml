sites: { harbour: [quay] }
hosts: []
guest: debian
commands:
  npm run package -- amd64:
    lacks: a checkout; test/drills/packages.test.ts installs the package that this makes
  apt install ./dist/godwit_*_amd64.deb:
    lacks: apt; test/drills/packages.test.ts installs the package
  godwit vm ssh web -- lsblk --nodeps --output NAME,SIZE,SERIAL:
    before: lab until 'godwit vm ssh web -- test -e /dev/disk/by-id/virtio-disk1'
  godwit vm set web --add-disk 5GiB --now:
    # Debian's own image has no database that writes all the time.
    before: godwit vm ssh web -- 'sudo rm /etc/systemd/system/multi-user.target.wants/{ledger,postgresql}.service; sudo systemctl stop ledger postgresql; sync'
  godwit vm ssh web -- cat notes.txt: [{}, { exit: 127 }]
