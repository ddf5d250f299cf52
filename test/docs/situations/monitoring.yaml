hosts: [quay]
before: lab mail
commands:
  godwit status:
    eventually: true
  godwit top --once -c name,cpu,mem --sort-by name:
    before: lab until 'godwit top --once -c name,cpu | grep -q "^web.*%"'
  godwit history web --since 7d:
    eventually: true
  ssh -N -L 4780:127.0.0.1:4780 root@quay:
    lacks: an SSH server that forwards ports
