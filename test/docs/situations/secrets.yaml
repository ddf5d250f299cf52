hosts: [quay, mast]
guest: none
before: |
  godwit image import debian-13 debian:13
  echo example > pay.key
