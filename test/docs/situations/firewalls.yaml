sites: { harbour: [quay], hill: [mast] }
hosts: [quay]
guest: none
before: |
  office="$(getent hosts quay | cut -d ' ' -f 1) office.example.com"
  echo "$office" >>/etc/hosts
  ssh root@mast "echo $office >>/etc/hosts"
  ssh root@mast "nft 'add table ip shop; add chain ip shop out { type filter hook output priority 0; };
    add rule ip shop out oifname != lo tcp dport != 443 drop'"
commands:
  godwit peer restart:
    before: |
      echo "webSocket: { url: 'https://office.example.com', listen: '0.0.0.0:443' }" >>/etc/godwit/config.yaml
    seconds: 200
  godwit peer list -c name,site,state:
    before: lab until 'godwit peer list | grep "mast.*alive"'
