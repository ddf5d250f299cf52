hosts: [quay]
guest: none
commands:
  godwit sim run backbone-cut mesh.yaml --seeds 6: &slow
    seconds: 600
  godwit sim run failover mesh.yaml --seeds 6 --report before: *slow
  godwit sim run failover mesh.yaml --seeds 6 --report after: *slow
