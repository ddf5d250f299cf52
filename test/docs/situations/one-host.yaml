sites: { harbour: [quay] }
hosts: []
guest: small
commands:
  npm run package -- amd64:
    lacks: a checkout; test/drills/packages/packages.test.ts installs the package that this makes
  apt install ./dist/godwit_*_amd64.deb:
    lacks: apt; test/drills/packages/packages.test.ts installs the package
  godwit vm ssh web -- 'echo "my only copy" > notes.txt && sync':
    # The small guest has no cloud-init to make this user. The guide to VMs logs in to a real Debian.
    before: |
      lab until 'godwit vm exec web -- mkdir -p /home/debian/.ssh'
      godwit vm exec web "echo 'debian:*:1000:1000::/home/debian:/bin/sh' >>/etc/passwd
        echo '$(ssh-keygen -y -f ~/.config/godwit/ssh/id_ed25519)' >/home/debian/.ssh/authorized_keys
        chown -R 1000 /home/debian; chmod 755 / /home; chmod -R go-w /home"
  godwit vm ssh web -- 'grep disk1 /sys/block/*/serial': { eventually: true }
