hosts: [quay]
commands:
  apt install ./godwit_*_amd64.deb:
    lacks: the Debian package; test/drills/packages/packages.test.ts installs it
  godwit peer list -c name,state,version:
    varies: '\d+\.\d+\.\S+'
  godwit peer restart -- sh -c 'INSTALL && systemctl restart godwit':
    lacks: an older release; the tests in test/upgrade run those
