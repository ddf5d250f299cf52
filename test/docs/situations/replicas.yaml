commands:
  godwit vm list -c name,host,safe,host-loss,site-loss:
    before: lab until 'godwit vm list -o json | jq -e ".items[0].safeAt"'
    eventually: true
  godwit vm failover web --dry-run:
    seconds: 240
    before: |
      lab unplug quay
      lab until 'godwit vm failover web --dry-run | grep takeover'
  godwit vm list -c name,host,state:
    before: godwit wait vm/web --for running
  godwit site recover harbour --to hill --drill:
    seconds: 240
    before: |
      lab plug quay
      lab until '[ $(godwit peer list --filter state=alive -o name | wc -l) = 3 ]'
      lab until 'godwit vm points web -c holders | grep heron | grep mast'
  godwit site recover harbour --to hill --force --recover-mesh --yes:
    seconds: 240
    before: |
      lab until 'godwit raft list --filter group=mesh -o json | jq -e ".items[0].voters | length == 3"'
      lab unplug quay
      lab unplug heron
  godwit vm list -c name,site,host,state --filter site=hill:
    before: godwit wait hill/web --for running
  godwit peer list -c name,site,state:
    seconds: 240
    before: |
      lab plug heron
      lab plug quay
      lab until '[ $(godwit peer list --filter state=alive -o name | wc -l) = 3 ]'
    eventually: true
  godwit vm points web --filter cause=kept -c id,cause:
    seconds: 240
    before: lab until 'godwit vm points web --filter cause=kept | grep heron'
  godwit site return harbour --yes:
    seconds: 240
    before: lab until 'godwit site return harbour --dry-run'
  godwit vm list -c name,site,state,safe:
    before: lab until 'godwit vm list -o json | jq -e "all(.items[]; .safeAt and .unprotected == null)"'
    eventually: true
  godwit vm replica delete harbour/web --yes:
    varies: \d+ recovery points?
