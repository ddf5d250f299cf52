# Puts one wired NIC into the bridge br0, through which guests join the LAN. It chooses the first NIC that has a cable.
# The others stay outside, because a bridge over several would join their networks.
set -eu

nics=$(for path in /sys/class/net/*; do
  if [ -e "$path/device" ] && [ ! -e "$path/wireless" ] && [ "$(cat "$path/type")" = 1 ]; then echo "$path"; fi
done)
[ -n "$nics" ] || exit 0
cabled() { for path in $nics; do if [ "$(cat "$path/carrier" 2>/dev/null)" = 1 ]; then echo "$path"; fi; done; }
for path in $nics; do ip link set "${path##*/}" up; done
for _ in 1 2 3 4 5 6 7 8; do [ -n "$(cabled)" ] || sleep 1; done
mac=$(cat "$({ cabled; echo "$nics"; } | head -n 1)/address")

cd /etc/systemd/network
# With the NIC's MAC address the bridge gets the address that a router has reserved for the box.
printf '[NetDev]\nName=br0\nKind=bridge\nMACAddress=%s\n' "$mac" >70-br0.netdev
printf '[Match]\nPermanentMACAddress=%s\nKind=!*\n\n[Network]\nBridge=br0\n' "$mac" >70-br0-port.network
