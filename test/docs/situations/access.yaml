hosts: [quay]
before: id anna || useradd --create-home anna
commands:
  runuser -u anna -- godwit vm list -c name,state:
    before: godwit wait web --for running
  godwit login --name anna-laptop < token:
    before: ssh root@quay cat token > token
    eventually: true
