commands:
  godwit backup list /var/backups/godwit -c name,time,scheduled:
    before: lab until 'godwit backup list /var/backups/godwit | grep -w web'
  godwit vm list -c name,host,safe:
    before: lab until 'godwit vm list -o json | jq -e ".items[0].safeAt"'
  godwit vm list -c name,host,failover,safe:
    before: |
      godwit wait vm/web --for armed
      lab until 'godwit vm list -o json | jq -e ".items[0].safeAt"'
  godwit vm snapshot create web before-upgrade --description "Before the upgrade":
    # The rest of the page does not build on the recipes.
    before: |
      godwit vm protect web --none --failover manual --yes
      lab until 'godwit vm list -o json | jq -e ".items[0].copy == null"'
  godwit vm snapshot create web,db together:
    before: godwit vm create db --image debian-13 --memory 64MiB
  godwit vm snapshot list web -c snapshot,current:
    varies: before-\d[\d-]+
  godwit vm restore web --at 30s --yes:
    eventually: true
  godwit vm points web -c time,cause:
    varies: '[a-z-]+$'
