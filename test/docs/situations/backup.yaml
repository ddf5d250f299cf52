hosts: [quay]
guest: small
before: |
  lab until 'godwit vm exec web -- mkdir -p /srv/shop'
  godwit vm exec web 'cd /srv/shop; echo coffee,2.80 >prices.csv; echo coffee,40 >stock.csv; sync'
commands:
  godwit backup list /var/backups/godwit -c name,site,time,scheduled,added:
    before: lab until 'godwit backup list /var/backups/godwit | grep -w web'
  godwit site protect --backup /var/backups/godwit --ping https://hc-ping.com/YOUR_UUID:
    lacks: a monitor; test/node/features/backups/pings.test.ts checks the calls
  export AWS_ACCESS_KEY_ID=YOUR_ID AWS_SECRET_ACCESS_KEY=YOUR_SECRET: &bucket
    lacks: an S3 server; test/drills/recovery/backups.test.ts writes backups to a bucket
  godwit vm backup web --to s3://acme/godwit --endpoint https://s3.example.com: *bucket
  godwit backup list s3://acme/godwit: *bucket
  apt install guestfish:
    before: lab guestfish
    lacks: apt; the lab installs the same program from test/guest/guestfish.sh
  godwit vm files web --from /var/backups/godwit ls /srv/shop:
    before: godwit vm exec web -- rm /srv/shop/prices.csv
    seconds: 400
  godwit vm files web --from /var/backups/godwit get /srv/shop/prices.csv --to prices.csv:
    seconds: 400
  godwit vm files web --from /var/backups/godwit get /srv/shop --to shop:
    seconds: 400
  godwit site restore /var/backups/godwit --key-file owner.key --dry-run:
    # test/drills/recovery/site-restore.test.ts has a blank host. Here the deletion only has to reach the set-up.
    before: godwit vm delete web-saved --yes; sleep 40
    seconds: 90
  godwit backup drill /var/backups/godwit web --check 'test -s /srv/shop/prices.csv':
    seconds: 240
