hosts: [quay, mast]
guest: none
before: |
  ssh root@mast 'lab qcow2 tiny.qcow2 && godwit image import tiny tiny.qcow2 && godwit vm create db --image tiny'
  ssh root@mast godwit vm protect db --replica harbour --rpo 30s
commands:
  godwit token create --replaces hill/mast --dry-run:
    before: |
      lab until 'godwit vm replica list | grep -q ^db'
      lab until 'godwit raft list | grep -q site/hill'
      lab unplug mast
    eventually: true
    seconds: 240
