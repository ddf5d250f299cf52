hosts: [quay]
commands:
  godwit diff -f mesh:
    varies: 'check index: \d+'
