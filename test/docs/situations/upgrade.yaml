hosts: [quay, heron]
commands:
  apt install ./godwit_*_amd64.deb:
    lacks: the Debian package; test/drills/packages.test.ts installs it
  godwit peer restart:
    seconds: 300
  godwit peer restart -- sh -c 'INSTALL && systemctl restart godwit':
    lacks: an older release; the tests in test/upgrade run those
