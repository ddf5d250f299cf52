hosts: [quay]
guest: none
commands:
  godwit sim run backbone-cut mesh.yaml --seeds 3: &slow
    seconds: 600
  godwit sim run failover protected.yaml --target hq --seeds 6 --report before: *slow
  godwit sim run failover manual.yaml --target hq --seeds 6 --report after: *slow
