/** What `godwit sim example` prints: a network to start from, which is valid as it is. */
export const EXAMPLE = `# A network for godwit sim. Change it to yours, then: godwit sim check mesh.yaml
# Every key: docs/guides/simulator.md
name: Bakery

defaults: # for sites that say nothing else
  peers: 1 # hosts that run Godwit
  rate: 50/10 Mbit/s # down and up

sites:
  - { name: hq, peers: 3, rate: 1 Gbit/s }
  - { name: dc, count: 2, peers: 3, rate: 1 Gbit/s } # dc-1 and dc-2
  - { names: [kiel, husum, flensburg], area: north, ping: 24 ms, line: north-dsl }
  - { names: [ulm, passau], area: south, ping: 45 ms, loss: 1 % } # on LTE
# sites: sites.csv            # or a spreadsheet with the columns name, area, peers, down, up, ping, loss, line

links: # round trips that are known better; the ping of a site is that to the middle of the network
  - { between: [hq, dc], roundTrip: 4 ms }
  - { between: [dc-1, dc-2], roundTrip: 9 ms, loss: 0 % }
# - { csv: round-trips.csv }  # measured ones: a matrix, or what godwit peer list --round-trips prints

lines: # what several sites share. Those with the same \`line\` above reach no other site without it
  - { name: backbone, sites: [north, dc-1] } # without it, these reach each other, but not the rest

images:
  - { name: till, size: 2 GiB, site: hq }

vms:
  - { name: till, sites: [north, south], memory: 1 GiB, image: till } # one at each of these sites
  - { name: db, sites: [hq], count: 2, memory: 4 GiB } # db-1 and db-2
# - { name: erp, sites: [hq], protect: { rpo: 0, replicas: [dc-1] }, failover: automatic } # two hosts need a \`witness\` for it

events:
  - { at: 10 min, cut: north-dsl, for: 30 min }
  - { at: 1 h, power: ulm, for: 10 min }
  - { at: 2 h, pull: till } # by every site
  - { at: 3 h, move: db-1, to: dc-2 }
`
