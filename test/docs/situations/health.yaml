hosts: [quay]
guest: none
before: |
  lab registry
  godwit run web --image nginx
commands:
  godwit vm set db --watchdog:
    before: godwit vm create db --image debian:13
