hosts: [quay]
guest: none
before: godwit image import debian-13 debian:13
commands:
  godwit diff -f mesh:
    varies: 'check index: \d+'
