sites: { harbour: [quay], hill: [mast] }
hosts: []
guest: small
commands:
  godwit peer list -c name,site,state:
    before: lab until 'godwit vm exec web -- true && godwit peer list | grep "mast.*alive"'
  godwit vm replica list:
    before: lab until 'godwit vm replica list | grep web'
  godwit status:
    - before: lab unplug mast; lab until 'godwit site recover hill --to harbour --dry-run'
      eventually: true
    - before: lab until 'godwit status | grep "All is well"'
  godwit site recover hill --to harbour --force: { input: y }
  godwit vm exec harbour/web -- cat /root/notes.txt: { eventually: true }
  godwit vm protect harbour/web --replica hill --rpo 30s:
    before: lab plug mast; lab until 'godwit peer list | grep "mast.*alive"'
