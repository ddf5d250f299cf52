#!/bin/busybox sh
# The first process of a container's small VM: mounts its disks, sets up its cards, lets crun run it, and powers off when it has ended.
# /container/ has what the host says (guest-files.ts). Under other names this file serves the guest agent and the DHCP client.
#
# BusyBox prefers its own commands to those in PATH, so other programs are called by their paths.
export PATH=/bin
# What a volume of Godwit is labelled. Its files are in a folder, beside lost+found.
LABEL=godwit
# Ends a disk while it is being formatted, so that a power cut does not leave one that is neither blank nor usable.
UNFINISHED='godwit: formatting'
# How long the start waits for the first card's DHCP server.
LEASE_SECONDS=15
# A first process gets no signal for which it has no handler. It is killed after this time.
DEAF_SECONDS=10

# crun cannot leave the kernel's first root, but a mount of it.
leave_first_root() {
  /bin/busybox --install -s /bin
  /bin/mkdir -p /proc /sys /dev /run /tmp /new /container/root
  /bin/mount -o bind / /new
  cd /new && /bin/mount -o move . / && exec /bin/chroot . /init boot
}

boot() {
  /bin/mount -t proc proc /proc
  mount -t sysfs sys /sys
  mount -t devtmpfs dev /dev
  mount -t cgroup2 cgroup /sys/fs/cgroup
  ln -s /proc/mounts /etc/mtab
  # Without it the agent refuses to set the clock after a pause.
  ln -s /bin/busybox /sbin/hwclock
  exec </dev/null >/dev/console 2>&1
  . /container/settings
  # The log gets the bytes that the program writes.
  [ "$system" ] || stty -F /dev/console -opost -echo -ixon
  ln -s "/dev/$(cat /sys/class/tty/console/active)" /container/console
  load boot
  [ -z "$devices" ] || load_usb
  ip link set lo up
  echo 0 >/proc/sys/net/ipv4/ip_unprivileged_port_start
  echo 0 2147483647 >/proc/sys/net/ipv4/ping_group_range
  hosts 127.0.1.1
  cards
  mount_root
  volumes
  rm -r /modules
  for _ in $(seq $((LEASE_SECONDS * 10))); do [ -e /run/eth0.waits ] && usleep 100000 || break; done
  serve_agent &
  run
  # An init that reboots ends as by SIGHUP, and one that powers off as by SIGINT.
  while [ "$system" ] && [ $status = 129 ] && [ ! -e /run/stopping ]; do run; done
  [ "$system" ] && [ $status = 130 ] && status=0
  [ -e /run/stopping ] && end 'was stopped'
  [ $status = 137 ] && dmesg | grep -q 'Out of memory' && end 'has run out of memory'
  end "has ended with status $status"
}

run() {
  # A pipe, which any user can open again as /dev/stdout.
  { chmod 666 /proc/self/fd/1; /bin/crun run --bundle /container --pid-file /run/pid app 2>&1; echo $? >/run/status; } | cat
  read -r status </run/status
}

# The host reads the last line (guest-terms.ts).
end() {
  kill -KILL -1
  # The agent may have been killed between a freeze and its thaw.
  for folder in /disks/*; do fsfreeze --unfreeze "$folder"; done
  sync
  umount -r /container/root /disks/*
  echo 0 >/proc/sys/kernel/printk
  echo "godwit: the container $1"
  # Waits until the line is sent.
  stty -F /dev/console -echo
  poweroff -f
} 2>/dev/null

fail() { end "cannot start: $1"; }

# Once the container runs, so that a command finds it.
serve_agent() {
  echo -1000 >/proc/self/oom_score_adj
  until [ -s /run/pid ]; do usleep 100000; done
  while :; do
    /bin/qemu-ga --statedir /run --path "/dev/$(grep -l guest_agent /sys/class/virtio-ports/*/name | cut -d / -f 5)"
    sleep 1
  done
} >/dev/null 2>&1

load() {
  for module in $(cat "/modules/$1"); do insmod "/modules/$module"; done
} 2>/dev/null

load_usb() {
  [ -e /modules/usb ] || fail 'its kernel has no USB: make one with `godwit image kernel --usb`, and give it that with `vm set --cdrom`'
  load usb
  mkdir -p /dev/bus/usb
}

mount_root() {
  find_disk 0
  blockdev --setro "$device"
  mount -t erofs -o ro "$device" /disks/0 || fail 'its image cannot be mounted'
  mount_disk 1 rw
  make_files /disks/1 true /disks/0
  mkdir -p /disks/1/work
  [ -z "$emptying" ] || [ "$(cat /disks/1/emptied 2>/dev/null)" = "$emptying" ] || empty_changes
  mount -t overlay -o "lowerdir=/disks/0,upperdir=/disks/1/files,workdir=/disks/1/work,metacopy=off,index=$whole,redirect_dir=$whole" \
    root /container/root ||
    fail 'disk 1 cannot take its changes'
  # One that was imported from Proxmox keeps its own name.
  [ -z "$system" ] || [ ! -e /disks/0/etc/vzdump/pct.conf ] || cat /container/root/etc/hostname >/container/hostname
}

# After another image, all but its volumes (disks/folder/emptying.ts).
empty_changes() {
  while read -r path; do
    echo "$path"
    found=$(in_image "$path") && echo "${found#/disks/0}"
  done </container/volumes >/run/kept
  empty_below ''
  printf %s "$emptying" >/disks/1/emptied && sync
}

empty_below() {
  local path
  for path in "/disks/1/files$1"/* "/disks/1/files$1"/.[!.]* "/disks/1/files$1"/..?*; do
    grep -qxF "${path#/disks/1/files}" /run/kept && continue
    if [ -d "$path" ] && [ ! -L "$path" ] && sed 's/^/:/' /run/kept | grep -qF ":${path#/disks/1/files}/"; then
      empty_below "${path#/disks/1/files}"
    else rm -rf "$path"; fi
  done
}

# volume SLOT PATH ro|rw
volume() {
  mount_disk "$1" "$3"
  [ "$label" = $LABEL ] || { ln -s "/disks/$1" "/container/disk$1"; return; }
  make_files "/disks/$1" copy "$(in_image "$2")"
  ln -s "/disks/$1/files" "/container/disk$1"
}

# The folder at this path of the image, whose links count from its own root.
in_image() {
  mkdir -p /run/view /run/tools/.godwit
  ln -f /bin/busybox /run/tools/.godwit
  mount -t overlay -o lowerdir=/run/tools:/disks/0 view /run/view
  found=$(chroot /run/view /.godwit/busybox realpath "$1" 2>/dev/null) && echo "/disks/0$found"
  umount /run/view
}

copy() { cp -a "$1/." "$2"; }

# make_files FOLDER COMMAND MODEL: at the first use, with the owner and the mode of MODEL, or else for the container's user.
make_files() {
  [ -d "$1/files" ] && return
  rm -rf "$1/files.new"
  mkdir "$1/files.new"
  if [ -d "$3" ]; then
    $2 "$3" "$1/files.new" || fail "the files of the image do not fit on disk ${1##*/}"
    chown "$(stat -c %u:%g "$3")" "$1/files.new"
    chmod "$(stat -c %a "$3")" "$1/files.new"
  else
    chown "$owner" "$1/files.new"
  fi
  sync && mv "$1/files.new" "$1/files" && sync
}

find_disk() {
  name=$(grep -lx "disk$1" /sys/block/vd*/serial | cut -d / -f 4)
  [ "$name" ] || fail "it has no disk $1"
  device=/dev/$name
  read -r sectors <"/sys/block/$name/size"
  mkdir -p "/disks/$1"
}

probe() { /bin/blkid -p -o value -s "$1" "$device"; }

# mount_disk SLOT ro|rw: the whole disk, or else its largest partition. Sets `label`.
mount_disk() {
  find_disk "$1"
  type=$(probe TYPE)
  # After a reset the host's list is out of date.
  case " $blank " in *" $1 "*) [ "$type" ] || mark "$UNFINISHED" ;; esac
  [ "$(dd if="$device" skip=$((sectors - 1)) status=none)" = "$UNFINISHED" ] && format "$1"
  if [ -z "$type" ]; then
    device=/dev/$(grep -E " $name[0-9]+\$" /proc/partitions | sort -nk 3 | awk 'END { print $4 }')
    [ -b "$device" ] && type=$(probe TYPE)
  fi
  [ "$type" ] || fail "disk $1 is not blank, and has no file system"
  label=$(probe LABEL) mode=$2
  [ "$label" = $LABEL ] && mode=rw
  case $type.$mode in
    ext?.rw) said=$(/bin/e2fsck -p "$device" 2>&1) || [ $? -lt 4 ] || { echo "$said"; fail "disk $1 is damaged"; } ;;
    *) load "$type" ;;
  esac
  mount -t "$type" -o "$mode,discard" "$device" "/disks/$1" || fail "disk $1 has $type, which cannot be mounted"
  [ "$type.$mode" != ext4.rw ] || /bin/resize2fs "$device" >/dev/null 2>&1
}

mark() { echo "$1" | dd of="$device" seek=$((sectors - 1)) conv=sync,fsync status=none; }

# Without the last block, which has the mark.
format() {
  /bin/mke2fs -qF -t ext4 -b 4096 -m 0 -L $LABEL -E lazy_journal_init "$device" $((sectors / 8 - 1)) || fail "disk $1 cannot be formatted"
  mark ''
  type=ext4
}

# card NUMBER [RANK]: with the rank of its name servers it asks DHCP.
card() {
  ip link set "eth$1" up
  [ "$2" ] || return
  : >"/run/eth$1.waits"
  rank=$2 udhcpc -f -i "eth$1" -T 1 -A 2 -O mtu -O search -x "hostname:$hostname" -s /sbin/lease >/dev/null 2>&1 &
}

# address NUMBER ADDRESS [GATEWAY]: the first card's gateway is preferred.
address() {
  ip address add "$2" dev "eth$1"
  [ "$1" != 0 ] || hosts "${2%/*}"
  [ -z "$3" ] || ip route add default via "$3" dev "eth$1" metric $((100 * $1 + 100)) onlink
}

hosts() { printf '127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n%s %s\n' "$1" "$(cat /container/hostname)" >/container/hosts; }

# names RANK SEARCH SERVER...: in place, because the container has this file mounted.
names() {
  rank=$1 search=$2
  shift 2
  { for server; do echo "nameserver $server"; done; [ -z "$search" ] || echo "search $search"; } >"/run/names.$rank"
  cat /run/names.* >/container/resolv.conf
}

lease() {
  case $1 in bound | renew) ;; *) return ;; esac
  set -- "${interface#eth}"
  [ "$(cat "/run/$interface")" = "$ip/$mask $router" ] && return
  echo "$ip/$mask $router" >"/run/$interface"
  ip -4 address flush dev "$interface"
  [ -z "$mtu" ] || ip link set "$interface" mtu "$mtu"
  address "$1" "$ip/$mask" "${router%% *}"
  names "$rank" "${search:-$domain}" $dns
  rm -f "/run/$interface.waits"
}

stop() {
  . /container/settings
  : >/run/stopping
  pid=$(cat /run/pid)
  # One that has just started may still install it. An init blocks its signals, and waits for them.
  while [ "$system" ] || [ $((waited += 1)) -le $DEAF_SECONDS ]; do
    for mask in $(awk '/^Sig(Cgt|Blk)/ { print $2 }' "/proc/$pid/status"); do
      [ $((0x$mask >> (signal - 1) & 1)) = 1 ] && exec kill "-$signal" "$pid"
    done
    grep -q sigtimedwait "/proc/$pid/wchan" && exec kill "-$signal" "$pid"
    sleep 1
  done
  kill -KILL "$pid"
}

# enter JSON-LIST: runs it as the container's own command is run. The status is 127 if crun cannot start the program.
enter() {
  echo 0 >/proc/self/oom_score_adj
  { printf '{"args":%s,' "$1"; tail -c +2 /container/process.json; } >/run/process.$$
  /bin/crun exec --process /run/process.$$ --pid-file /run/exec.$$ app
  status=$?
  rm /run/process.$$ /run/exec.$$ 2>/dev/null || status=127
  exit $status
}

case ${0##*/}.$1 in
  init.boot) boot ;;
  init.*) leave_first_root ;;
  lease.*) lease "$1" ;;
  shutdown.*) stop ;;
  enter.*) enter "$1" ;;
esac
