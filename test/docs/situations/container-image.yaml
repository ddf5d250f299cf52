hosts: []
commands:
  npm run package -- amd64:
    lacks: the container image; test/drills/containers/container-peers.test.ts builds and runs it
  buildah build -t localhost/godwit -f docs/examples/container/Containerfile dist:
    lacks: the container image; test/drills/containers/container-peers.test.ts builds and runs it
  volumes='-v godwit-config:/etc/godwit -v godwit-data:/var/lib/godwit -v godwit-marks:/var/lib/godwit-marks':
    lacks: the container image; test/drills/containers/container-peers.test.ts builds and runs it
  podman run --rm -i --network host $volumes localhost/godwit join --witness --name pebble < token:
    lacks: the container image; test/drills/containers/container-peers.test.ts builds and runs it
  podman run -d --name witness --restart always --network host $volumes localhost/godwit:
    lacks: the container image; test/drills/containers/container-peers.test.ts builds and runs it
  docker-compose -p trial -f docs/examples/container/compose.yaml up -d:
    lacks: the container image; test/drills/containers/container-peers.test.ts builds and runs it
  docker-compose -p trial -f docs/examples/container/compose.yaml exec quay godwit status:
    lacks: the container image; test/drills/containers/container-peers.test.ts builds and runs it
