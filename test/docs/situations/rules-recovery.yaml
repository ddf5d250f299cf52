# Without heron, the log copy of hill can only be on quay.
hosts: [quay, mast]
guest: none
commands:
  godwit raft health --group site/hill:
    seconds: 240
    before: |
      lab until 'godwit raft list -c group,role,commit | grep "site/hill *copy *[1-9]"'
      lab unplug mast
      lab until 'godwit status | grep "is cut off"'
    exit: 5
    eventually: true
  godwit raft list -c group,leader,voters --filter group=site/hill:
    before: lab until 'godwit raft list -c group,role | grep "site/hill *leader"'
