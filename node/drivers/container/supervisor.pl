# The supervisor of one container and its sidecars, its *members*. It is process 1 of a namespace that has the container and all its helpers, so none of them outlives
# it, and neither does a mount. It performs the steps of plan.ts, and then relays the container's output until that has ended. In Perl,
# because neither sh nor Node has these system calls, and it takes 2 MiB.
#
#   perl supervisor.pl PLAN      PLAN has a step on each line: its name and its arguments, with %XX for other bytes than letters
#
# It prints `started` once the command runs, and `not run` if it fails before any process of a member has. Exit status 0: shut down. 137: killed on order. 3: failed; its last line says why.
use strict;

our (%STEP, %SYS, $FIRST_ID);
require($0 =~ s/supervisor\.pl$/mounts.pl/r);

# A log that has reached this replaces LOG.1.
my $LOG_BYTES_MAX = 2 << 20;
# Linux drops a signal for which process 1 has no handler. A command that has none after this long is killed.
my $DEAF_SECONDS = 10;
# Many programs give up their shutdown at a second signal, so none follows sooner.
my $REPEAT_SECONDS = 60;
my ($O_RDWR, $O_CREAT, $O_NOCTTY, $O_NONBLOCK, $F_SETFL) = (2, 0100, 0400, 04000, 4);
my ($CLONE_NEWNS, $CLONE_NEWUSER, $CLONE_NEWNET, $MS_BIND) = (0x20000, 0x10000000, 0x40000000, 4096);
my @RUNC = qw(runc --root runc --log runc.log);
# With sidecars a member that fails starts again alone, after a pause that doubles. All end when one has failed so often without having
# run for a while.
my ($FAILURES_MAX, $WELL_SECONDS) = (6, 60);
# A member waits this long for the others that it needs. A check of their health gets the second time.
my ($ORDER_SECONDS, $CHECK_SECONDS) = (300, 30);
my ($has_run, %helpers, @kept, @groups, @limits, @at_boot, $log_path, $log, $listener, $client, @members, %next, $is_system);

sub text { open my $in, '<', $_[0] or return ''; local $/; <$in> }
sub put { my $out; open($out, '>', $_[0]) && print($out $_[1]) && close($out) or die "$_[0]: $!\n" }
sub nap { select undef, undef, undef, $_[0] }
sub uptime { (split ' ', text('/proc/uptime'))[0] }
sub ending { $_[0] & 127 ? 'was killed by signal ' . ($_[0] & 127) : 'ended with status ' . ($_[0] >> 8) }
sub last_line { (grep /\S/, split /\n/, text($_[0]))[-1] }

sub sys {
  my ($name, @arguments) = @_;
  my $result = syscall $SYS{$name}, @arguments;
  $result >= 0 ? $result : die "$name: $!\n";
}

# $prepare runs in the child.
sub spawn {
  my ($prepare, @command) = @_;
  my $pid = fork // die "fork: $!\n";
  return $pid if $pid;
  $SIG{PIPE} = 'DEFAULT';
  eval { $prepare->(); exec { $command[0] } @command or die "$command[0]: $!\n" };
  print STDERR $@;
  exit 127;
}

sub output_to { open STDOUT, '>', $_[0]; open STDERR, '>&', STDOUT }
sub status_of { unlink 'said'; waitpid spawn(sub { output_to('said') }, @_), 0; $? }
sub run { status_of(@_) == 0 or die "$_[0] " . ending($?) . ': ' . join(' ', split ' ', text('said')) . "\n" }
sub lost { "its $_[0] " . join(': ', ending($?), $? & 127 ? () : last_line("$_[0].log")) . "\n" }

# Until a helper has written this file, or made this socket. The peer bounds the whole start.
sub wait_for {
  until (-s $_[0] || -S _) {
    waitpid($_, 1) > 0 and die lost(delete $helpers{$_}) for keys %helpers;
    nap(0.002);
  }
}

sub bind_at { sys('mount', @_, 0, $MS_BIND, 0) }
sub unix_socket { socket my $socket, 1, 1, 0 or die "socket: $!\n"; ($socket, pack 'S Z108', 1, $_[0]) }

%STEP = (%STEP, bind => \&bind_at, run => \&run, file => \&put);
$STEP{calls} = sub { %SYS = @_ };
$STEP{groups} = sub { @groups = @_ };
$STEP{'at-boot'} = sub { push @at_boot, [@_] };

# Keeps a file open under this number.
$STEP{keep} = sub {
  my ($number, $path) = @_;
  open my $file, '<', $path or die "$path: $!\n";
  sys('dup3', fileno $file, $number + 0, 02000000);
};

$STEP{home} = sub {
  my ($path) = @_;
  mkdir $path;
  sys('mount', 'godwit', $path, 'tmpfs', 6, 'mode=711,size=8m');
  chdir $path or die "$path: $!\n";
};

# Before this step, /proc has the host's process ids.
$STEP{proc} = sub { sys('mount', 'proc', '/proc', 'proc', 14, 0) };

# Locks two bytes of a file that all peers of the host share: that of the VM, and that of a free range of user ids.
$STEP{claim} = sub {
  my ($path, $byte, $first, $size, $count) = @_;
  sysopen my $file, $path, $O_RDWR | $O_CREAT or die "$path: $!\n";
  my $F_OFD_SETLK = 37;
  my $lock = sub { fcntl $file, $F_OFD_SETLK, my $range = pack 's s x4 q q x8', 1, 0, $_[0], 1 };
  $lock->($count + $byte) or die "this host runs it already, started from another data folder: stop it there first\n";
  push @kept, $file;
  $lock->($_) and return $FIRST_ID = $first + $_ * $size for 0 .. $count - 1;
  die "this host runs $count containers, and has no user ids for more\n";
};

# Makes `user` and `net`, which the container joins at each boot, and `etc/`, which its root may change.
$STEP{namespaces} = sub {
  my ($size) = @_;
  my $pid = spawn(sub { sys('unshare', $CLONE_NEWUSER | $CLONE_NEWNET); kill 'STOP', $$ }, 'false');
  waitpid $pid, 2;
  -e "/proc/$pid" or die "this host allows no user namespace: see sysctl user.max_user_namespaces\n";
  put("/proc/$pid/${_}_map", "0 $FIRST_ID $size") for qw(uid gid);
  put($_, ''), bind_at("/proc/$pid/ns/$_", $_) for qw(user net);
  kill 'KILL', $pid;
  waitpid $pid, 0;
  mkdir 'etc';
  sys('mount', 'godwit', 'etc', 'tmpfs', 6, 'mode=711,size=1m');
};

$STEP{etc} = sub { put("etc/$_[0]", $_[1]); chmod 0644, "etc/$_[0]"; chown $FIRST_ID, $FIRST_ID, "etc/$_[0]" };
# A device file of the container's own. The supervisor's folder itself allows none.
$STEP{device} = sub {
  my ($path, $number) = @_;
  sys('mount', 'godwit', 'nodes', 'tmpfs', 2, 'mode=711,size=64k') if mkdir 'nodes';
  sys('mknodat', -100, $path, 020000, $number + 0);
  chmod 0666, $path;
};
$STEP{after} = sub { push @{ $next{after} }, [@_] };
$STEP{check} = sub { $next{check} = [@_] };
$STEP{script} = sub { put(@_); chmod 0755, $_[0] };
$STEP{limits} = sub { @limits = @_ };

# A system that was imported from Proxmox keeps its own names, so the mounts in @names are left out.
$STEP{config} = sub {
  my ($bundle, $text, @names) = @_;
  if (inside('disks/0', 'etc/vzdump/pct.conf')) { $text =~ s/\Q$_// for @names }
  put("$bundle/config.json", $text =~ s/"hostID":-1/"hostID":$FIRST_ID/gr);
};

# A program without which the container ends. It gets a mount namespace of its own: a storage daemon that was the last process in that of
# its own disks would unmount them as it dies, and wait for itself.
$STEP{helper} = sub {
  my ($name, @command) = @_;
  $helpers{ spawn(sub { sys('unshare', $CLONE_NEWNS); output_to("$name.log") }, @command) } = $name;
};
$STEP{wait} = \&wait_for;
$STEP{backlog} = sub { status_of($^X, $_[0], grep $helpers{$_} eq $_[1], keys %helpers) };

# One request to slirp4netns.
$STEP{ask} = sub {
  my ($path, $request, $refusal) = @_;
  my ($socket, $address) = unix_socket($path);
  # Its socket exists a moment before it listens.
  for (1 .. 500) { last if connect $socket, $address; nap(0.01) }
  syswrite $socket, $request;
  shutdown $socket, 1;
  <$socket> =~ /"return"/ or die "$refusal\n";
};

$STEP{console} = sub {
  ($log_path, my $path) = @_;
  open $log, '>>', $log_path or die "$log_path: $!\n";
  unlink $path;
  ($listener, my $address) = unix_socket($path);
  bind($listener, $address) && listen($listener, 1) or die "$path: $!\n";
};

# They belong to the command's user, who may open /dev/stdout again.
$STEP{pipes} = sub {
  pipe($next{stdin}, $next{input}) && pipe($next{output}, $next{stdout}) or die "pipe: $!\n";
  chown $FIRST_ID + $_[0], $FIRST_ID, @next{qw(stdin stdout)};
};

# `console` becomes /dev/console of a system.
$STEP{terminal} = sub {
  ($is_system, my $user) = @_;
  my ($TIOCSPTLCK, $TIOCGPTN, $number) = (0x40045431, 0x80045430, pack 'i', 0);
  sysopen my $output, '/dev/ptmx', $O_RDWR | $O_NOCTTY or die "/dev/ptmx: $!\n";
  ioctl $output, $_, $number or die "/dev/ptmx: $!\n" for $TIOCSPTLCK, $TIOCGPTN;
  my $path = '/dev/pts/' . unpack 'i', $number;
  sysopen my $terminal, $path, $O_RDWR | $O_NOCTTY or die "$path: $!\n";
  chown $FIRST_ID + $user, $FIRST_ID, $terminal;
  put('console', ''), bind_at($path, 'console') if $is_system;
  @next{qw(has_terminal input output stdin stdout)} = (1, $output, $output, $terminal, $terminal);
};

# Follows `pipes` or `terminal`. $name is empty for the first.
$STEP{member} = sub {
  @next{qw(id bundle signal name restart stop_seconds)} = @_;
  fcntl $_, $F_SETFL, $O_NONBLOCK for @next{qw(input output)};
  push @members, {%next};
  %next = ();
};

sub who { $_[0]{name} ne '' ? "its sidecar $_[0]{name}" : 'its command' }

sub runc {
  my ($member, @words) = @_;
  # The container reads its limits in the groups that runc makes.
  my $prepare = sub { umask 022; open STDIN, '<&', $member->{stdin}; open $_, '>&', $member->{stdout} for \*STDOUT, \*STDERR };
  waitpid spawn($prepare, @RUNC, @words, $member->{id}), 0;
  return if $? == 0;
  my $why = last_line('runc.log') =~ /msg="(?:runc \w+ failed: )?(?:unable to start container process: )?(.*)"/ ? $1 : 'runc ' . ending($?);
  die who($member) . ' cannot start: ' . ($why =~ s/\\"/"/gr) . "\n";
}

# Its process 1 becomes a child of this one. With $is_idle that waits before its command.
sub boot {
  my ($member, $is_idle) = @_;
  my $file = "$member->{bundle}/init";
  run(@$_) for @at_boot;
  runc($member, qw(delete --force)) if -e "runc/$member->{id}";
  runc($member, $is_system || $is_idle ? 'create' : qw(run --detach), '--bundle', $member->{bundle}, '--pid-file', $file);
  if ($is_system && !$is_idle) {
    # Its init may make groups below its own. The files with the limits stay the host's.
    for my $group (grep { -e "$_/cgroup.controllers" || m{^/sys/fs/cgroup/systemd/} } @groups) {
      chown $FIRST_ID, $FIRST_ID, map "$group/$_", qw(. cgroup.procs cgroup.threads cgroup.subtree_control tasks);
    }
    runc($member, 'start');
  }
  $has_run = $member->{started} = 1;
  @$member{qw(pid since)} = (text($file) + 0 || die("runc has named no process\n"), uptime());
  while (my ($name, $value) = splice @limits, 0, 2) { put($_, $value) for grep -e, map "$_/$name", @groups }
}

sub boot_all {
  delete @$_{qw(started done healthy)} for @members;
  $_->{after} ? ($_->{waits_until} = uptime() + $ORDER_SECONDS) : boot($_, @_) for @members;
  put('started', (grep $_, map $_->{pid}, @members)[0]);
  syswrite STDOUT, "started\n";
}

# Whether a member has reached the state `started`, `healthy` or `done`. Its check runs in the background, once a second.
sub has_reached {
  my ($member, $state) = @_;
  return $member->{started} if $state eq 'healthy' && !$member->{check};
  return $member->{$state} if $state ne 'healthy' || $member->{healthy} || !$member->{pid};
  if ($member->{checker}) {
    kill 'KILL', $member->{checker} if uptime() > $member->{checked_at} + $CHECK_SECONDS;
  } elsif (uptime() > $member->{checked_at} + 1) {
    my $prepare = sub { output_to('/dev/null') };
    @$member{qw(checker checked_at)} = (spawn($prepare, qw(runc --root runc exec), $member->{id}, @{ $member->{check} }), uptime());
  }
  0;
}

# Ends the wait of a member whose turn has come. Returns why its turn will not come, if that is so.
sub end_wait {
  my ($member) = @_;
  for (@{ $member->{after} }) {
    my ($id, $state) = @$_;
    my ($other) = grep $_->{id} eq $id, @members;
    next if has_reached($other, $state);
    my $is_lost = $other->{started} && !$other->{pid} && !$other->{again_at};
    return $is_lost || uptime() > $member->{waits_until} ? who($member) . ' has not started: ' . who($other) . " is not $state" : undef;
  }
  delete $member->{waits_until};
  $member->{again_at} = 0.01;
  undef;
}

# Neither a full disk nor a slow reader holds the container up: they lose output. The lines of a sidecar begin with its name.
sub show {
  my ($member, $bytes) = @_;
  if ($member->{name} ne '') {
    my $is_inside = $member->{is_inside};
    $member->{is_inside} = $bytes !~ /\n\z/;
    $bytes = ($is_inside ? '' : "$member->{name} | ") . $bytes =~ s/\n(?!\z)/\n$member->{name} | /gr;
  }
  if (-s $log >= $LOG_BYTES_MAX) {
    my $next;
    rename($log_path, "$log_path.1") && open($next, '>>', $log_path) ? ($log = $next) : truncate $log, 0;
  }
  syswrite $log, $bytes;
  syswrite $client, $member->{has_terminal} ? $bytes : $bytes =~ s/\n/\r\n/gr if $client;
  1;
}

sub relay_output { my $bytes; sysread($_[0]{output}, $bytes, 65536) && show($_[0], $bytes) }

# A pipe has no line discipline, so its echo is made here.
sub read_keys {
  sysread $client, my $keys, 4096 or return undef $client;
  return $keys if $members[0]{has_terminal};
  $keys =~ s/\r\n?/\n/g;
  syswrite $client, $keys =~ s/\n/\r\n/gr;
  $keys;
}

# Whether it has a handler for the signal, or collects it in another way.
sub hears {
  my ($pid, $signal) = @_;
  text("/proc/$pid/wchan") =~ /sigtimedwait/
    or grep { hex($_) >> ($signal - 1) & 1 } text("/proc/$pid/status") =~ /^Sig(?:Blk|Cgt):\s*(\w+)/mg;
}

# Version 1 counts only in the member's own group, which is below the VM's if it has sidecars.
sub oom_kills { grep text($_) =~ /^oom_kill [1-9]/m, map { ("$_/memory.events", "$_/memory.oom_control") } map { ($_, "$_/$_[0]{id}") } @groups }
sub bits_of { my $bits = ''; vec($bits, fileno $_, 1) = 1 for grep $_, @_; $bits }

# What follows when a member has ended unasked: undefined if the others go on, else `stop`, `reset`, or why all have failed.
sub after_end {
  my ($member, $status, $why) = @_;
  # Linux reports reboot(2) in a namespace as SIGHUP, and a halt as SIGINT.
  $member->{done} = $status == 0 || $is_system && $status == 2;
  return $member == $members[0] ? 'stop' : undef if $member->{done} && $member->{restart} ne 'always';
  # A system that reboots at once must not keep its host busy.
  nap(1), return 'reset' if $is_system && $status == 1;
  $member->{failures} = 0 if uptime() > $member->{since} + $WELL_SECONDS;
  if ($member->{restart} eq 'no') {
    return $why if $member == $members[0];
    show($member, "godwit: $why\n");
    return undef;
  }
  $member->{failures}++ if $member->{failures} <= $FAILURES_MAX;
  return $why if !$member->{done} && (@members == 1 || $member->{failures} > $FAILURES_MAX);
  $member->{again_at} = uptime() + 2**($member->{failures} - 1);
  put('restarts', text('restarts') + 1) if !$member->{done};
  show($member, "godwit: $why, and starts again\n");
  undef;
}

# Until all members have ended. Returns the last order, `stop`, `kill` or `reset`, or why they have failed.
sub watch {
  my ($orders, $out_of_memory) = @_;
  my ($first, $order, $ordered_at, $stopped_at, $failure, $keys) = $members[0];
  my $obey = sub {
    my ($word) = @_;
    return if !defined $word || $order eq 'kill' || $order eq $word && uptime() < $ordered_at + $REPEAT_SECONDS;
    ($failure, $word) = ($word, 'stop') if $word =~ / /;
    ($order, $ordered_at) = ($word, uptime());
    $stopped_at //= $ordered_at;
    for my $member (grep $_->{pid}, @members) { $order eq 'stop' ? ($member->{is_asked} = 0) : kill 'KILL', $member->{pid} }
  };
  delete @$_{qw(is_asked again_at)} for @members;
  while (1) {
    my %ended;
    while ((my $pid = waitpid -1, 1) > 0) {
      $ended{$pid} = $?;
      die lost(delete $helpers{$pid}) if $helpers{$pid};
    }
    # After the wait, because the peer kills right after its order.
    sysread $orders, my $words, 4096;
    $obey->($_) for split ' ', $words;
    for my $member (@members) {
      $member->{healthy} = $ended{ delete $member->{checker} } == 0 if defined $ended{ $member->{checker} };
      $obey->(scalar end_wait($member)) if $member->{waits_until} && !$order;
      if (defined(my $status = $ended{ $member->{pid} })) {
        delete $member->{pid};
        unlink "$member->{bundle}/init";
        my $why = who($member) . ' ' . ending($status) . (oom_kills($member) ? ": $out_of_memory" : '');
        $obey->(scalar after_end($member, $status, $why)) if !$order;
      } elsif (!$order && $member->{again_at} && uptime() > $member->{again_at}) {
        delete $member->{again_at};
        $member->{since} = uptime();
        eval { boot($member); put('started', $first->{pid}) if $member == $first; 1 } or $obey->(scalar after_end($member, 256, $@ =~ s/\n//r));
      }
    }
    return $order eq 'stop' && $failure || $order if $order && !grep $_->{pid}, @members;
    for my $member (grep { $_->{pid} && $order eq 'stop' } @members) {
      # Nobody is left to kill the others of a member that has failed.
      kill 'KILL', $member->{pid} if $failure && uptime() > $ordered_at + $REPEAT_SECONDS;
      kill 'KILL', $member->{pid} if $member->{stop_seconds} ne '' && uptime() > $stopped_at + $member->{stop_seconds};
      next if $member->{is_asked};
      # One that has just started gets its handler soon.
      $member->{is_asked} = hears(@$member{qw(pid signal)});
      kill 'KILL', $member->{pid} if !$member->{is_asked} && !$is_system && uptime() > $ordered_at + $DEAF_SECONDS;
      kill $member->{signal} + 0, $member->{pid};
    }
    my $readable = bits_of(map($_->{output}, @members), $orders, $listener, !length $keys && $client);
    my $writable = bits_of(length $keys && $first->{input});
    # SIGCHLD ends this wait, unless it came just before.
    select($readable, $writable, undef, $order || grep($_->{again_at} || $_->{waits_until}, @members) ? 0.1 : 2) > 0 or next;
    relay_output($_) for grep vec($readable, fileno $_->{output}, 1), @members;
    $keys = read_keys() if $client && vec $readable, fileno $client, 1;
    substr $keys, 0, syswrite($first->{input}, $keys), '' if length $keys;
    accept($client, $listener) && fcntl $client, $F_SETFL, $O_NONBLOCK if vec $readable, fileno $listener, 1;
  }
}

# Returns the exit status.
sub supervise {
  my ($is_idle, $out_of_memory) = @_;
  sys('mknodat', -100, 'orders', 010600, 0);
  sysopen my $orders, 'orders', $O_RDWR | $O_NONBLOCK or die "orders: $!\n";
  while (1) {
    boot_all($is_idle);
    my $end = do { local $SIG{CHLD} = sub { }; watch($orders, $out_of_memory) };
    return $end eq 'kill' ? 137 : 0 if $end eq 'kill' || $end eq 'stop';
    die "$end\n" if $end ne 'reset';
  }
}
$STEP{supervise} = sub { supervise(0, @_) };
$STEP{idle} = sub { supervise(1, @_) };

# Also after a step has failed.
sub clean_up {
  # One of `vm cp` would keep the disks mounted.
  kill 'KILL', grep { /^\d+$/ && text("/proc/$_/comm") eq "tar\n" } entries_of('/proc');
  for my $member (@members) {
    status_of(@RUNC, qw(delete --force), $member->{id}) if -e "runc/$member->{id}";
    1 while relay_output($member);
  }
  unmount_all();
  # The storage daemon stores its bitmaps now. That of QEMU 10 now and then sleeps on after the signal, so the signal is repeated.
  for (my $naps = 0; %helpers; $naps++) {
    kill 'TERM', keys %helpers if $naps % 50 == 0;
    nap(0.002);
    waitpid($_, 1) and delete $helpers{$_} for keys %helpers;
  }
}

# The keeper's shell has left these ignored, which the container would inherit.
$SIG{$_} = 'DEFAULT' for qw(INT QUIT);
$SIG{PIPE} = 'IGNORE';
%ENV = (PATH => "$ENV{PATH}:/usr/sbin:/sbin", LC_ALL => 'C');
# The keeper's lock, which children then do not inherit.
open my $lock, '>>&=', 9;
my @steps = split /\n/, text($ARGV[0]);
# It has the values of secrets.
unlink $ARGV[0];
my $status;
my $is_done = eval {
  for (@steps) {
    my ($name, @arguments) = map s/%(..)/chr hex $1/ger, split / /, $_, -1;
    $status = $STEP{$name}->(@arguments);
  }
  1;
};
my $why = $@;
eval { clean_up() };
print STDERR "not run\n" if !$is_done && !$has_run;
print STDERR $why;
exit($is_done ? $status : 3);
