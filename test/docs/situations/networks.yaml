hosts: [quay, heron]
guest: small
commands:
  godwit network show apps:
    eventually: true
  godwit network check web api:80:
    before: lab until 'godwit network check web api:80 && godwit network tunnels | grep -w direct'
