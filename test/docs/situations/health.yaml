hosts: [quay]
guest: small
