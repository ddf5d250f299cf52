hosts: [quay]
guest: none
commands:
  godwit ui:
    endless: true
    varies: '\d+/\?secret=\S+'
  ssh -t -L 4790:127.0.0.1:4790 root@quay godwit ui --port 4790:
    endless: true
