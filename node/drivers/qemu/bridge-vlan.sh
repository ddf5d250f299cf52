#!/bin/sh
# Joins a guest's network card to a bridge, and to one VLAN of it unless VLAN is empty. taps.pl runs it, or QEMU in place of its bridge
# helper. The guest starts only after it has ended with 0: no frame of the guest reaches another VLAN.
#
#   bridge-vlan.sh QEMU_PID VLAN --use-vnet --fd=NUMBER --br=BRIDGE
set -u
PATH=$PATH:/usr/sbin:/sbin
qemu=$1 vlan=$2
shift 2
for option in "$@"; do
  case $option in --br=*) bridge=${option#--br=} ;; esac
done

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
[ -n "$vlan" ] || exit 0

tries=0
while [ "$tries" -lt 200 ]; do
  for device in $(devices); do
    case $before in *" $device "*) continue ;; esac
    read -r untagged <"/sys/class/net/$bridge/bridge/default_pvid"
    [ "$untagged" = "$vlan" ] || [ "$untagged" = 0 ] || bridge vlan del dev "$device" vid "$untagged" || exit
    exec bridge vlan add dev "$device" vid "$vlan" pvid untagged
  done
  tries=$((tries + 1))
  sleep 0.01
done
echo "bridge-vlan: no network device of QEMU was found" >&2
exit 1
