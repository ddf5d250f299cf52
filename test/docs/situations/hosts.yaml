commands:
  godwit vm list -c name,host,state:
    - before: lab until 'godwit vm list -c host,state | grep "heron *running"'
    - before: lab until 'godwit vm list -c host,state | grep "quay *running"'
  godwit token create --site harbour | ssh root@heron godwit join --site harbour:
    before: lab until '! ssh heron systemctl is-active godwit'
  godwit peer list -c name,site,state:
    - before: lab until '! godwit peer list | grep heron'
    - before: lab until '[ $(godwit peer list --filter state=alive -o name | wc -l) = 3 ]'
  godwit peer remove hill/mast --force --dry-run:
    seconds: 240
    before: |
      godwit vm create mail --image debian-13 --memory 64MiB --site hill
      lab until 'godwit vm list | grep mail'
      lab until 'godwit raft list --filter group=mesh -o json | jq -e ".items[0].voters | length == 3"'
      lab unplug mast
      lab until 'godwit status | grep "is cut off"'
      lab until 'godwit raft health'
