hosts: [quay, mast]
guest: none
before: |
  godwit image import debian-13 debian:13
  godwit site limit hill --yes
  lab qcow2 till-v2.qcow2
  # An image with the same content would make no new revision.
  qemu-img resize till-v2.qcow2 +1M
commands:
  godwit diff -f shops:
    # The default trial period would add 30 seconds to each wave.
    before: "echo '  bake: 2s' >> shops/till.yaml"
  godwit apply -f shops --wait:
    seconds: 200
  godwit fleet status till:
    eventually: true
  godwit fleet rollback till --yes --wait:
    seconds: 200
  godwit fleet show till --site hill:
    eventually: true
  godwit apply -f shops --prune:
    before: lab until 'godwit fleet sites -o json | jq -e "all(.items[]; .changes == 0)" >/dev/null'
