commands:
  godwit vm protect web --rpo 0 --failover automatic:
    eventually: true
  godwit vm list -c name,failover,safe:
    before: lab until 'godwit vm list -o json | jq -e ".items[0].safeAt"'
  godwit vm list -c name,host,state:
    seconds: 240
    before: |
      godwit wait vm/web --for armed
      lab unplug quay
      lab until 'godwit vm list -c host,state | grep "heron *running"'
  godwit wait vm/web --for armed:
    before: lab plug quay
  godwit vm start web --force --yes:
    # All hosts lose their power, and only quay boots again.
    seconds: 240
    before: |
      lab until 'godwit vm list -c host,failover | grep "^quay *armed"'
      lab unplug quay
      lab unplug heron
      lab unplug mast
      lab plug quay
      lab until 'godwit status -o json | grep waiting-vm'
  godwit vm protect web --rpo off --failover manual --yes:
    seconds: 240
    before: |
      lab plug mast
      lab until 'godwit raft health --group site'
      lab plug heron
      godwit wait vm/web --for in-sync
