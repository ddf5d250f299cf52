hosts: []
commands:
  godwit image import godwit-next godwit_next_amd64.deb:
    lacks: hosts with the Debian package; test/drills/host-fleet.test.ts runs it
  godwit apply -f hosts.yaml --sign-with hosts.key:
    lacks: hosts with the Debian package; test/drills/host-fleet.test.ts runs it
  godwit fleet status hosts:
    lacks: hosts with the Debian package; test/drills/host-fleet.test.ts runs it
  godwit fleet resume hosts --site hill:
    lacks: a fleet of hosts; test/simulations/host-fleet.test.ts runs it
