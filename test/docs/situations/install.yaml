hosts: []
commands:
  apt install ./godwit_*_amd64.deb:
    lacks: the Debian package; test/drills/packages/packages.test.ts installs it
  gpg --quick-generate-key 'Godwit packages <packages@example.org>' ed25519 sign never:
    lacks: a checkout and the Debian package; test/drills/packages/apt-repository.test.ts builds the repository
  npm run repository -- --key packages@example.org --url https://packages.example.org/godwit:
    lacks: a checkout and the Debian package; test/drills/packages/apt-repository.test.ts builds the repository
  wget -P /etc/apt/sources.list.d https://packages.example.org/godwit/godwit.sources:
    lacks: the apt repository; test/drills/packages/apt-repository.test.ts installs from it
  apt update && apt install godwit:
    lacks: the apt repository; test/drills/packages/apt-repository.test.ts installs from it
  apt purge godwit:
    lacks: the Debian package; test/drills/packages/packages.test.ts installs it
  apt install qemu-system-x86 qemu-utils iproute2 nftables libatomic1:
    lacks: apt and the npm package; test/drills/packages/packages.test.ts installs it
  npm install -g ./godwit-[0-9]*.tgz:
    lacks: apt and the npm package; test/drills/packages/packages.test.ts installs it
  cp "$(npm root -g)/godwit/dist/app/node/godwit.service" /etc/systemd/system/:
    lacks: apt and the npm package; test/drills/packages/packages.test.ts installs it
  godwit status:
    before: lab until 'godwit status | grep -q "^ready:.*yes"'
    eventually: true
  godwit peer list -c name,site,state:
    before: lab until 'godwit peer list | grep -q "heron.*alive"'
  godwit doctor --move heron:
    seconds: 300
