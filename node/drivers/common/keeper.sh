#!/bin/sh
# The keeper: parent process of one guest. It survives the peer that started it. If the keeper dies, the kernel kills
# the guest (PDEATHSIG). It holds the VM's lock, writes down both process ids and the guest's exit status, truncates
# long logs, and freezes a guest whose fence has run out.
#
#   keeper.sh FOLDER TOKEN CGROUP PROGRAM ARGUMENT...     runs a guest; CGROUP is a control group's folder, or ''
#   keeper.sh --trim FOLDER                               truncates long logs; started by the keeper beside the guest
#
# In FOLDER:  lock      held (flock) while the keeper or its guest lives
#             permit    TOKEN, written by the peer. The keeper starts the guest only if it matches, and deletes it
#             process   "keeper-pid start-time guest-pid start-time boot-id", once the guest's process exists
#             exit      the guest's exit status as sh counts it (128 + signal), once the guest has ended
#             keeper    the keeper's pid: it takes SIGUSR1, which would end a keeper of an earlier version
#             fence     twice the time until which the guest may run, in ms of /proc/uptime, or twice "none"; written by the
#                       peer, which sends SIGUSR1 to have it watched. No time outlives its keeper, so none outlives a boot
#             watcher   "pid start-time" of the process that enforces the fence, while it does
# Exit status 75: another guest of the VM runs. 77: the permit was withdrawn. 71: a file in FOLDER cannot be written.
set -uf
umask 077
# No core dumps: they contain the guest's memory, and would fill the disk.
ulimit -c 0

# A log larger than LOG_MAX is emptied; its last LOG_KEPT bytes stay in LOG.1. A guest writes less than 2 MiB/s to its
# serial port, so within TRIM_SECONDS no log grows beyond 80 MiB.
LOG_MAX=8388608
LOG_KEPT=1048576
TRIM_SECONDS=30

# The watcher: FOLDER GUEST-PID START-TIME. It ends with status 0 when the fence is lifted or the guest has ended. It is in
# Perl because sh cannot sleep without a fork, and in this file because an upgrade may remove others. Timers stand still
# during a suspend and /proc/uptime does not, so it looks ten times a second.
WATCHER='
  my ($folder, $guest, $started) = @ARGV;
  $0 = "godwit-fence $guest";
  # O_NOATIME, where it is allowed: a read must not wait for the journal of a busy disk.
  sub text { my ($in, $text); sysopen($in, $_[0], 01000000) || open($in, "<", $_[0]) and sysread $in, $text, 1024; $text }
  sub fields { split " ", text("/proc/$_[0]/stat") =~ s/.*\) //sr }
  my ($until, $isFrozen, $isKnown);
  while (1) {
    my @guest = fields($guest);
    last if $guest[19] ne $started || $guest[0] eq "Z";
    # The peer overwrites the file in place. If the halves differ, the read has met a write.
    $until = $1 if text("$folder/fence") =~ /^ *(\d+|none) +\1$/;
    defined $until or exit 1;
    my ($seconds) = text("/proc/uptime") =~ /^([\d.]+)/ or exit 1;
    my $left = $until eq "none" ? 1 : $until / 1000 - $seconds;
    # Again each time, because anybody may send SIGCONT.
    if ($left <= 0) { kill "STOP", $guest or exit 1 } elsif ($isFrozen) { kill "CONT", $guest }
    $isFrozen = $left <= 0;
    last if $until eq "none";
    if (!$isKnown) {
      my $out;
      $isKnown = open($out, ">", "$folder/watcher.new") && print($out "$$ ", (fields($$))[19], "\n") && close($out)
        && rename("$folder/watcher.new", "$folder/watcher");
    }
    select undef, undef, undef, $left > 0 && $left < 0.1 ? $left + 0.01 : 0.1;
  }
'

# Start time in clock ticks since boot: field 22 of /proc/PID/stat. It tells whether a pid was reused.
started() {
  read -r line <"/proc/$1/stat" || return 1
  set -- ${line##*) }
  echo "${20}"
}

trim() {
  while :; do
    for log in "$1/serial.log" "$1/keeper.log"; do
      [ -f "$log" ] || continue
      [ "$(stat -c %s "$log")" -gt "$LOG_MAX" ] || continue
      tail -c "$LOG_KEPT" "$log" >"$log.1"
      : >"$log"
    done
    setpriv --pdeathsig KILL sleep "$TRIM_SECONDS"
  done
}

# A guest does not outlive a watcher on which the peer may rely.
watch() {
  if ! setpriv --pdeathsig KILL perl -e "$WATCHER" "$folder" "$guest" "$since" 9>&-; then
    echo "keeper: the watcher of the fence has failed"
    [ -e "$folder/watcher" ] && [ "$(started "$guest")" = "$since" ] && kill -KILL "$guest"
  fi
  rm -f "$folder/watcher"
}

keep() {
  folder=$1 token=$2 cgroup=$3
  shift 3
  cd /
  exec 9>>"$folder/lock" || exit 71
  flock -n 9 || exit 75
  rm -f "$folder/process" "$folder/exit" "$folder/fence" "$folder/watcher"
  [ -z "$cgroup" ] || echo 0 >"$cgroup/cgroup.procs" || echo "keeper: not in $cgroup"
  permit=
  read -r permit <"$folder/permit"
  [ "$permit" = "$token" ] || exit 77
  rm -f "$folder/permit"

  # The keeper may die between the fork and PDEATHSIG. Then the child has another parent, and does not start the guest.
  setpriv --pdeathsig KILL sh -c '[ "$PPID" = "$0" ] && exec "$@"' $$ "$@" &
  guest=$!
  since=$(started "$guest")
  trap 'asked=1' USR1
  echo $$ >"$folder/keeper"
  read -r boot </proc/sys/kernel/random/boot_id
  echo "$$ $(started $$) $guest $since $boot" >"$folder/process.new"
  mv "$folder/process.new" "$folder/process" || exit 71

  setpriv --pdeathsig KILL sh "$0" --trim "$folder" 9>&- &
  trimmer=$!
  # SIGUSR1 ends the wait with 138. One that comes between two waits is lost, so the peer repeats it.
  while :; do
    asked=
    wait "$guest"
    code=$?
    [ "$code" = 138 ] && [ -n "$asked" ] || break
    watch
  done
  trap '' USR1
  kill "$trimmer" 2>/dev/null
  wait "$trimmer" 2>/dev/null
  echo "$code" >"$folder/exit.new" && mv "$folder/exit.new" "$folder/exit"
  exec 9>&-
  [ -z "$cgroup" ] || leave "$cgroup" 2>/dev/null
}

# Removes the control group, which must be empty: the keeper leaves it first, and the killed sleep of the trimmer may
# take a moment to end.
leave() {
  echo 0 >"${1%/*}/cgroup.procs" || return
  for _ in 1 2 3 4 5; do
    rmdir "$1" && return
    [ -d "$1" ] || return
    sleep 0.05
  done
}

# sh reads this line as a whole before it runs it, so an upgrade may replace this file while keepers live.
case $1 in --trim) trim "$2" ;; *) keep "$@" ;; esac; exit
