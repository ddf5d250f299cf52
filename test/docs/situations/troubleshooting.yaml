hosts: [quay, heron]
before: |
  godwit vm stop web --kill
  godwit vm set web --forward 8080:80
  node -e 'net.createServer().listen(8080, "0.0.0.0", () => fs.writeFileSync("listens", ""))' >/dev/null 2>&1 &
  lab until 'test -e listens'
commands:
  godwit vm start web:
    - exit: 1
    - eventually: true
  godwit status:
    - before: lab until 'godwit status | grep -e --forward'
      # The host keeps trying to start the VM, and during each attempt the status says that it does not run yet.
      eventually: true
      varies: ', for .*|\d+:80'
    # The file with which heron tests its disk becomes a read-only mount.
    - before: |
        ssh heron 'cd /var/lib/godwit && touch probe && mount --bind -o ro probe probe'
        lab until 'godwit status | grep EROFS'
      varies: ', for .*'
