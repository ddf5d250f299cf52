hosts: [quay, mast]
before: |
  godwit site limit hill --yes
  lab qcow2 till-v2.qcow2
  # An image with the same content would make no new revision.
  qemu-img resize till-v2.qcow2 +1M
commands:
  godwit apply -f shops --wait:
    seconds: 400
  godwit fleet status till:
    eventually: true
  godwit fleet rollback till --yes --wait:
    seconds: 400
  godwit fleet show till --site hill:
    eventually: true
  godwit apply -f shops --prune:
    before: lab until 'godwit fleet sites -o json | jq -e "all(.items[]; .changes == 0)" >/dev/null'
