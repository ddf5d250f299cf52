hosts: [quay, heron]
before: godwit vm create db --image debian-13 --memory 4GiB --cpus 2 --host quay
commands:
  godwit plan --even:
    varies: \b(web|db)\b|\b0\.\d+
  godwit plan --without heron:
    varies: \b(web|db)\b
  godwit peer list -c name,vms:
    before: lab until '[ $(godwit peer list --filter vms=1 -o name | wc -l) = 2 ]'
  godwit policy test policy.yaml:
    seconds: 240
    # The hosts need a moment to record their first load.
    eventually: true
