hosts: [quay]
