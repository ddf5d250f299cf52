sites: { harbour: [quay], hill: [mast], market: [stall] }
before: lab until 'godwit raft list --filter group=mesh -o json | jq -e ".items[0].voters | length == 3"'
commands:
  godwit vm protect web --replica hill --rpo 30s --failover site:
    seconds: 240
  godwit vm list -c name,site,state --filter site=hill:
    seconds: 240
    before: |
      lab cut harbour
      lab until 'godwit vm list -c site,state | grep "hill *running"'
  godwit wait hill/web --for armed:
    seconds: 240
    before: lab mend harbour
  godwit site return harbour --yes:
    seconds: 240
