sites: { harbour: [quay, heron], hill: [mast], market: [stall] }
hosts: [quay, mast, stall]
guest: none
before: godwit site limit --all --yes
commands:
  godwit peer address quay 10.99.1.77:
    # The office's old address stops working for mast. The other shop keeps it, for the recovery below.
    before: |
      ssh quay ip address add 10.99.1.77/24 dev eth0
      ip route add blackhole 10.99.1.10/32
      ss --kill dst 10.99.1.10
  godwit recover --site harbour --key recovery.key:
    before: |
      ssh quay cat recovery.key >recovery.key
      lab unplug quay
      ssh mast ip route del blackhole 10.99.1.10/32
      ip address add 10.99.1.10/24 dev eth0
    input: y
    varies: \(\w{8}\)
    seconds: 120
  godwit peer list -c name,site,state:
    eventually: true
    seconds: 120
