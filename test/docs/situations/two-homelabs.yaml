sites: { harbour: [quay], hill: [mast] }
hosts: []
guest: small
commands:
  godwit peer list -c name,site,state:
    before: lab until 'godwit vm exec web -- true && godwit peer list | grep "mast.*alive"'
  godwit vm move web --to hill: { varies: rounds \d+ }
  godwit vm list -c name,site,host,state:
    before: lab until 'godwit vm list | grep "mast *running" && ! godwit vm list | grep moving'
  godwit vm replica list:
    varies: hill \d+
    before: lab until 'godwit vm replica list | grep web'
  godwit status:
    - before: lab unplug mast; lab until 'godwit site recover hill --to harbour --dry-run'
      eventually: true
    - eventually: true
  godwit site recover hill --to harbour --force: { input: y }
  godwit vm exec harbour/web -- cat /root/notes.txt: { eventually: true }
  godwit vm protect harbour/web --replica hill --rpo 30s:
    before: lab plug mast; lab until 'godwit peer list | grep "mast.*alive"'
