hosts: [quay]
before: lab mail
commands:
  godwit status:
    eventually: true
  godwit history web --since 7d:
    eventually: true
  ssh -N -L 4780:127.0.0.1:4780 root@quay:
    lacks: an SSH server that forwards ports
