hosts: [quay, heron]
guest: small
commands:
  godwit network show apps:
    before: lab until 'godwit network check web api:80'
    seconds: 200
  godwit vm exec web -- ping -c 1 api.internal:
    eventually: true
  godwit network check web api:80:
    before: lab until 'godwit network tunnels | grep -w direct'
  curl -sI http://quay:8080/:
    eventually: true
  godwit network check web api:22:
    exit: 3
