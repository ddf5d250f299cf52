hosts: []
commands:
  apt install ./godwit_*_amd64.deb:
    lacks: the Debian package; test/drills/packages.test.ts installs it
  apt purge godwit:
    lacks: the Debian package; test/drills/packages.test.ts installs it
  apt install qemu-system-x86 qemu-utils iproute2 libatomic1:
    lacks: apt and the npm package; test/drills/packages.test.ts installs it
  npm install -g ./godwit-[0-9]*.tgz:
    lacks: apt and the npm package; test/drills/packages.test.ts installs it
  cp "$(npm root -g)/godwit/dist/app/node/godwit.service" /etc/systemd/system/:
    lacks: apt and the npm package; test/drills/packages.test.ts installs it
  godwit status:
    before: lab until 'godwit status | grep -q "^ready:.*yes"'
    eventually: true
  godwit peer list -c name,site,state:
    - before: lab until 'godwit peer list | grep -q "heron.*alive"'
    - eventually: true
  godwit doctor --move heron:
    seconds: 300
  godwit peer drain heron --move-vms:
    before: lab until 'godwit raft health && godwit raft health --group site'
