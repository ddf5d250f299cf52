hosts: []
commands:
  godwit driver check /usr/share/godwit/runtimes/podman --setting image=localhost/web: &podman
    lacks: separate control groups for Podman; test/drills/containers/runtimes.test.ts has them
  godwit vm create cache --runtime podman --memory 256MiB --setting image=localhost/web: *podman
  godwit vm list -c name,state,runtime: *podman
  godwit vm create wiki --runtime podman --host quay --setting existing=wiki: *podman
