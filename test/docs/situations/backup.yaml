hosts: [quay]
commands:
  godwit backup list /var/backups/godwit -c name,site,time,scheduled,added:
    before: lab until 'godwit backup list /var/backups/godwit | grep -w web'
  godwit vm files web --from /var/backups/godwit ls /etc: &guestfish
    lacks: guestfish, and a kernel for its helper VM; test/drills/server-snapshots.test.ts reads files where guestfish is installed
  godwit vm files web --from /var/backups/godwit get /etc/hosts --to hosts: *guestfish
  cat hosts: *guestfish
  godwit vm files web --from /var/backups/godwit get /etc/ssh --to ssh: *guestfish
  godwit vm files web --from /var/backups/godwit tar /etc/ssh --to ssh.tar: *guestfish
  tar -tf ssh.tar: *guestfish
  godwit backup restore /var/backups/godwit web --yes:
    varies: before-\d[\d-]+
  godwit backup restore /var/backups/godwit --all --key-file backup.key --yes:
    before: godwit vm delete web web-saved --yes
