sites: { harbour: [quay], hill: [mast], market: [stall] }
guest: none
before: |
  godwit site limit market --yes
  godwit vm create till --image debian:13 --host stall --no-start
  godwit vm create web --image debian:13 --host quay --no-start
commands:
  godwit site list -c name,rights:
    - eventually: true
    - eventually: true
      seconds: 240
      # The guide on quorum gives the last three commands.
      before: |
        lab until '! godwit peer list -o name | grep -q stall'
        lab unplug quay
        systemctl stop godwit
        godwit raft recover --group mesh --take-over --yes
        systemctl start godwit
  godwit vm stop harbour/web:
    exit: 3
  godwit peer remove market/stall --stolen --dry-run:
    before: |
      lab until 'godwit raft list | grep -q site/market'
      lab unplug stall
