hosts: []
commands:
  godwit driver check /usr/share/godwit/runtimes/podman --setting image=localhost/web: &podman
    lacks: a host with Podman; test/drills/runtimes.test.ts has one
  godwit vm create cache --runtime podman --memory 256MiB --setting image=localhost/web: *podman
  godwit vm list -c name,state,runtime: *podman
  godwit vm create wiki --runtime podman --host quay --setting existing=wiki: *podman
