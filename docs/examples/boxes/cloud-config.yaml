#cloud-config
# User data for a Debian cloud image, on a box or at a cloud provider. Put in the token, and the address of Godwit's package.
write_files:
  - path: /etc/godwit/join/token
    permissions: '0600'
    content: TOKEN
  # Leave this entry out at a cloud provider, whose disks have no SMART.
  - path: /etc/godwit/join/config.yaml
    content: |
      hostChecks:
        smart: [/usr/share/godwit/checks/smart]
package_update: true
packages: [curl, smartmontools]
runcmd:
  - [curl, --fail, --retry, '100', --retry-all-errors, --output, /tmp/godwit.deb, 'https://packages.example.org/godwit.deb']
  # These commands run only once, and unattended upgrades may hold the lock.
  - [apt-get, install, -y, -o, 'DPkg::Lock::Timeout=3600', /tmp/godwit.deb]
  # The start ends only when the box has joined.
  - [systemctl, enable, --now, --no-block, godwit]
