hosts: [quay, mast]
guest: none
before: ssh root@mast godwit vm create db --image debian:13 --no-start
commands:
  godwit signer list:
    before: lab until 'godwit signer list | grep -q hill'
  godwit vm set hill/db --cpus 2:
    exit: 3
    eventually: true
