hosts: [quay]
guest: none
before: godwit image import debian-13 debian:13
commands:
  godwit vm set checkout --cpus 2:
    exit: 4
  godwit usage --by project --since 7d -c project,cpu-hours,memory-gib-hours:
    before: lab until 'godwit usage | grep -q retail'
    varies: '\d+(\.\d+)?'
