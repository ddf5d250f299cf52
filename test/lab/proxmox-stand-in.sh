#!/bin/bash
# Stands in for qm, pct and pvesh of a Proxmox cluster, by the name that it is called. It takes only the words that their manual pages have.
# A guest is the folder $CLUSTER/NODE/KIND/VMID, with a file for each of its values.
set -euo pipefail
shopt -s nullglob
program=${0##*/}
die() { echo "$1" >&2 && exit 255; }
echo "$program $*" >>"$CLUSTER/calls"

if [[ $program == pvesh ]]; then
  [[ $1 == get && $* == *' --output-format json' ]] || die "unknown words: $*"
  [[ $2 == /cluster/resources ]] && where='*/*' || where=${2#/nodes/}
  for guest in "$CLUSTER"/$where/[0-9]*; do
    IFS=/ read -r node type vmid <<<"${guest#"$CLUSTER"/}"
    jq -n --arg node "$node" --arg type "$type" --argjson vmid "$vmid" --arg is "$(<"$guest/status")" --arg lock "$(cat "$guest"/loc[k] </dev/null)" \
      '{$node, $type, $vmid, mem: 1024, status: (if $is == "paused" then "running" else $is end)}
        + (if $type == "qemu" then {qmpstatus: $is} else {} end) + (if $lock == "" then {} else {$lock} end)'
  done | jq -s .
  exit
fi

[[ $program == qm ]] && type=qemu || type=lxc
verb=$1 vmid=$2 guest=$CLUSTER/$HOSTNAME/$type/$2
shift 2
[[ -d $guest ]] || die "Configuration file 'nodes/$HOSTNAME/$type/$vmid.conf' does not exist"
[[ ! -e $guest/lock ]] || die "it is locked ($(<"$guest/lock"))"
status=$(<"$guest/status")
[[ $verb != migrate ]] || { target=$1 && shift; }
declare -A given=() known=(
  [qm.start]= [qm.resume]= [qm.reset]= [qm.suspend]= [qm.shutdown]=timeout [qm.stop]=overrule-shutdown
  [qm.set]='cores sockets memory' [qm.migrate]='online with-local-disks'
  [pct.start]= [pct.shutdown]=timeout [pct.stop]=overrule-shutdown [pct.set]='cores memory' [pct.migrate]='restart timeout'
)
[[ -v known[$program.$verb] ]] || die "unknown command $verb"
for (( ; $# > 0; )); do
  [[ " ${known[$program.$verb]} " == *" ${1#--} "* && ${2:-} =~ ^[0-9]+$ ]] || die "Unknown option: $1"
  given[${1#--}]=$2
  shift 2
done

case $verb in
start) [[ $status == stopped ]] || die "$vmid already running" ;&
resume | reset) echo running >"$guest/status" ;;
suspend) echo paused >"$guest/status" ;;
shutdown | stop) echo stopped >"$guest/status" ;;
set) for key in "${!given[@]}"; do echo "${given[$key]}" >"$guest/$key"; done ;;
migrate)
  [[ -d $CLUSTER/$target/$type ]] || die "no such cluster node '$target'"
  [[ $status == stopped || ${given[online]:-${given[restart]:-0}} == 1 ]] || die "can't migrate a running guest without --online or --restart"
  mv "$guest" "$CLUSTER/$target/$type/"
  ;;
esac
