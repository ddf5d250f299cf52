hosts: [quay, heron]
guest: none
# The lab acts as a smart plug.
config:
  quay: { sleep: { wakeCommand: [lab, plug, heron] } }
  heron: { sleep: { command: [lab, unplug, heron] } }
commands:
  godwit peer sleep heron --dry-run:
    eventually: true
  godwit peer sleep heron --test:
    seconds: 240
  godwit peer sleep heron:
    seconds: 240
  godwit peer list -c name,state:
    before: lab until 'godwit peer list | grep asleep'
