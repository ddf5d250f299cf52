hosts: [quay, mast]
guest: none
before: |
  ssh root@mast 'lab qcow2 tiny.qcow2 && godwit image import tiny tiny.qcow2 && godwit vm create db --image tiny'
  ssh root@mast godwit vm protect db --replica harbour --rpo 30s
commands:
  npm run box-image -- --ssh-key ~/.ssh/id_ed25519.pub --repository dist/repository:
    lacks: a checkout and the Debian package; test/drills/packages/box-image.test.ts builds the image
  dd if=dist/godwit-box.img of=/dev/sdX bs=4M conv=fsync:
    lacks: the image and a disk; test/drills/packages/box-image.test.ts writes the image to files
  'mcopy -i /dev/sdX@@130M tokens/aalst/token ::':
    lacks: the image and a disk; test/drills/packages/box-image.test.ts writes the image to files
  godwit token create --replaces hill/mast --dry-run:
    before: |
      lab until 'godwit vm replica list | grep -q ^db'
      lab until 'godwit raft list | grep -q site/hill'
      lab unplug mast
    eventually: true
    seconds: 240
