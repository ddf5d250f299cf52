hosts: [quay]
guest: none
commands:
  apt install cryptsetup-bin clevis-systemd clevis-tpm2: &emulated
    lacks: dm-crypt, a TPM and systemd; test/drills/disks/encryption.test.ts types the command in an emulated host
  cryptsetup luksFormat /dev/sdb: *emulated
  cryptsetup open /dev/sdb godwit: *emulated
  mkfs.ext4 /dev/mapper/godwit: *emulated
  echo "godwit UUID=$(cryptsetup luksUUID /dev/sdb) none luks,nofail" >> /etc/crypttab: *emulated
  systemctl daemon-reload: *emulated
  mount /var/lib/godwit: *emulated
  clevis luks bind -d /dev/sdb -s 1 tpm2 '{}': *emulated
  clevis luks unbind -d /dev/sdb -s 1: *emulated
  apt install tang: *emulated
  tang-show-keys: *emulated
  clevis luks bind -d /dev/sdb -s 2 tang '{"url":"http://192.0.2.12"}': *emulated
  clevis luks bind -d /dev/sdb -s 3 tang '{"url":"http://198.51.100.1"}': *emulated
  godwit doctor: *emulated
  godwit status:
    # The host looks as it does before its volume is unlocked.
    before: |
      systemctl stop godwit
      mv /var/lib/godwit /var/lib/unlocked
      mkdir /var/lib/godwit
      echo 'godwit /dev/sdb none luks,nofail' >/etc/crypttab
    exit: 6
  systemd-tty-ask-password-agent: *emulated
  clevis luks unbind -d /dev/sdb -s 2: *emulated
  /usr/libexec/tangd-rotate-keys -d /var/lib/tang: *emulated
  clevis luks regen -d /dev/sdb -s 3: *emulated
  rm /var/lib/tang/.*.jwk: *emulated
