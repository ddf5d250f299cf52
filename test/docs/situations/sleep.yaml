hosts: [quay, heron]
guest: none
config:
  quay: { sleep: { wakeCommand: [touch, /root/woken] } }
  heron: { sleep: { command: [touch, /root/asleep] } }
commands:
  godwit peer sleep heron --dry-run:
    eventually: true
  godwit peer sleep heron --test: &firmware
    lacks: firmware that wakes a host; test/drills/sleep.test.ts puts a host to sleep and wakes it
  godwit peer sleep heron: *firmware
  godwit peer wake heron: *firmware
