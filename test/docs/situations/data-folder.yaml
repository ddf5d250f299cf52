hosts: [quay]
commands:
  systemctl stop godwit:
    # The data folder is replaced with a backup from before the peer's last start.
    before: |
      lab unplug quay
      cp -a /var/lib/godwit /var/backups/folder
      lab plug quay
      godwit wait vm/web --for running
      lab unplug quay
      rm -r /var/lib/godwit
      mv /var/backups/folder /var/lib/godwit
      lab plug quay
  godwit peer replace --dry-run:
    varies: \d+
  systemctl start godwit:
    # The guide on quorum gives these commands.
    before: |
      godwit raft recover --group mesh --yes
      godwit raft recover --group site/harbour --here web --yes
  godwit vm list -c name,host,state:
    before: godwit wait vm/web --for running
