hosts: [quay, heron]
commands:
  godwit job cancel web:
    # It is noon in the lab, so this move waits.
    before: |
      lab until 'godwit vm list -c host,state | grep "heron *running"'
      godwit vm move web --to quay --cutover-window 02:00-04:00 --detach
