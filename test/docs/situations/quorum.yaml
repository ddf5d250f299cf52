before: godwit vm create mail --image debian-13 --memory 64MiB --site hill
commands:
  godwit raft list -c group,voters --filter group=mesh,site/harbour:
    varies: quay|heron|mast
  godwit raft list -c group,level --filter group=mesh,site/harbour:
    varies: '\d+'
  godwit vm list -c name,site,state:
    seconds: 240
    before: |
      lab cut hill
      # A neighbour that ran on would pass its report of hill to the restarted peer.
      ssh heron systemctl stop godwit
      systemctl restart godwit
      ssh heron systemctl start godwit
      godwit wait vm/web --for running
  godwit vm stop hill/mail --queue --expires 2d:
    seconds: 240
    before: |
      lab mend hill
      lab until 'godwit vm list | grep mail'
      lab until '{ godwit raft list; ssh heron godwit raft list; } | grep site/hill'
      lab cut hill
      lab until 'godwit status | grep "is cut off"'
  godwit raft health --group mesh -c peer,reachable --sort-by peer:
    seconds: 240
    before: |
      lab mend hill
      lab until 'godwit vm list -c name,state | grep "mail *stopped"'
      lab until 'godwit raft list --filter group=mesh -o json | jq -e ".items[0].voters | length == 3"'
      lab unplug heron
      lab unplug mast
      lab until '[ $(godwit raft health -c reachable 2>/dev/null | grep -c ^no) = 2 ]'
    exit: 4
    eventually: true
  godwit raft recover --group mesh --dry-run:
    varies: entry \d+|heron|mast
  godwit raft list -c group,leader,voters --filter group=mesh:
    before: lab until 'godwit raft health'
  godwit raft snapshot save harbour.snap --group site/harbour:
    seconds: 240
    before: |
      lab plug heron
      lab until 'godwit raft health --group site'
  godwit raft snapshot restore mesh.snap --dry-run:
    before: lab unplug heron
