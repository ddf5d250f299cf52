#!/bin/sh
# Joins a guest's network card to a bridge, and to its VLANs. taps.pl runs it, or QEMU in place of its bridge helper. The guest starts
# only after it has ended with 0: no frame of the guest reaches another VLAN.
#
#   bridge-vlan.sh QEMU_PID VLANS --br=BRIDGE --tap=DEVICE             root has made the device
#   bridge-vlan.sh QEMU_PID VLANS --use-vnet --fd=NUMBER --br=BRIDGE   QEMU's helper makes it; Proxmox has none
#
# VLANS has commands of `bridge vlan`, separated by colons.
set -u
PATH=$PATH:/usr/sbin:/sbin
qemu=$1 vlans=$2 tap=
shift 2
for option in "$@"; do
  case $option in --br=*) bridge=${option#--br=} ;; --tap=*) tap=${option#--tap=} ;; esac
done

set_vlans() {
  [ -z "$vlans" ] || echo "$vlans" | tr : '\n' | sed "s/.*/vlan & dev $1/" | bridge -batch -
}

if [ -n "$tap" ]; then
  read -r mtu <"/sys/class/net/$bridge/mtu" && read -r mac <"/sys/class/net/$tap/address" || exit
  # A bridge takes the lowest address of its ports, so this one is high.
  ip link set "$tap" address "fe${mac#??}" mtu "$mtu" master "$bridge" && set_vlans "$tap" && exec ip link set "$tap" up
  exit 1
fi

# Names of the network devices (tap) that QEMU holds: the helper passes it one more.
devices() {
  sed -n 's/^iff:[[:space:]]*//p' "/proc/$qemu/fdinfo/"* 2>/dev/null
}

before=" $(devices | tr '\n' ' ')"
for folder in /usr/lib/qemu /usr/libexec /usr/lib /usr/local/libexec; do
  helper=$folder/qemu-bridge-helper
  [ -x "$helper" ] && break
done
"$helper" "$@" || exit
[ -n "$vlans" ] || exit 0

tries=0
while [ "$tries" -lt 200 ]; do
  for device in $(devices); do
    case $before in *" $device "*) continue ;; esac
    set_vlans "$device"
    exit
  done
  tries=$((tries + 1))
  sleep 0.01
done
echo "bridge-vlan: no network device of QEMU was found" >&2
exit 1
