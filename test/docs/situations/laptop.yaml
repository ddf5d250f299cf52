hosts: [quay]
guest: none
config:
  mast: { capacity: { cpus: 8, memoryMiB: 16384, diskGiB: 500 } }
before: |
  # The default disk of a cloud image has 10 GiB, and would take long to copy.
  lab qcow2 tiny.qcow2
  godwit image import tiny tiny.qcow2
  godwit vm create web --image tiny --host quay
  # The host mast is the second mesh.
  ssh root@mast 'godwit init --site hill && systemctl start godwit'
commands:
  npm run package -- client:
    lacks: the client package; test/drills/access/laptop.test.ts runs it
  npm install -g ./dist/godwit-client-*.tgz:
    lacks: the client package; test/drills/access/laptop.test.ts runs it
  godwit login --name anna-laptop < token:
    before: ssh root@quay cat token > token
    eventually: true
  godwit login lab < lab-token:
    before: lab until 'ssh root@mast godwit token create --role operator --mesh > lab-token'
    eventually: true
  godwit --mesh default vm transfer web --to lab --start --yes:
    seconds: 300
  godwit --mesh lab vm list -c name,host,state:
    before: godwit --mesh lab wait web --for running
