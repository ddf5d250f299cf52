commands:
  godwit vm list -c name,site,host,state:
    - before: lab until 'godwit vm list -c host,state | grep "heron *running"'
    - before: lab until 'godwit vm list -c host,state | grep "mast *running"'
  godwit vm move web --to quay --mode live --max-downtime 5s:
    before: lab until 'godwit vm list -c host,state | grep "heron *running"'
  godwit vm list -c name,host,state:
    before: godwit wait vm/web --for running
  godwit vm move web db --to hill:
    before: godwit vm create db --image debian-13 --memory 64MiB --host quay
