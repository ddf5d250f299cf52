# Starts a virtiofsd for one folder of the host, and becomes the program, which inherits the connection as a file descriptor.
#
#   perl shared-folder.pl CALLS FILTER DESCRIPTOR SOCKET VIRTIOFSD FOLDER SUBPATH MODE -- PROGRAM ARGUMENT...
#
# CALLS has the names and numbers of system calls, FILTER a seccomp program in hex, and MODE is ro or rw. virtiofsd runs in a user
# namespace in which each user is itself. So files keep their owners, but it can make no device node. It ends with the program.
use strict;
use warnings;
use POSIX ();
use Socket qw(AF_UNIX SOCK_STREAM pack_sockaddr_un);

my ($calls, $filter, $descriptor, $path, $virtiofsd, $folder, $subpath, $mode) = splice @ARGV, 0, 9;
my %SYS = split /[:,]/, $calls;
my ($CLONE_NEWNS, $CLONE_NEWUSER, $O_PATH, $RESOLVE_IN_ROOT) = (0x20000, 0x10000000, 010000000, 0x10);
my ($PR_SET_PDEATHSIG, $PR_SET_SECCOMP, $MODE_FILTER, $LISTENER) = (1, 22, 2, 3);

sub sys {
  my ($name, @arguments) = @_;
  my $result = syscall $SYS{$name} + 0, @arguments;
  $result >= 0 ? $result : die "folder $folder/$subpath: $name: $!\n";
}

unlink $path;
socket(my $listener, AF_UNIX, SOCK_STREAM, 0) && socket(my $client, AF_UNIX, SOCK_STREAM, 0) or die "socket: $!\n";
my $address = pack_sockaddr_un($path);
bind($listener, $address) && listen($listener, 1) && connect($client, $address) or die "$path: $!\n";
unlink $path;

my $pid = fork // die "fork: $!\n";
serve() if $pid == 0;
waitpid $pid, POSIX::WUNTRACED;
-e "/proc/$pid" or exit 1;
for my $map (qw(uid_map gid_map)) {
  open my $out, '>', "/proc/$pid/$map" or die "$map: $!\n";
  syswrite $out, '0 0 4294967295' or die "$map: $!\n";
}
kill 'CONT', $pid;
POSIX::dup2(fileno $client, $descriptor) // die "dup2: $!\n";
exec { $ARGV[0] } @ARGV or die "$ARGV[0]: $!\n";

sub serve {
  sys('unshare', $CLONE_NEWNS);
  system(qw(mount --make-rslave /)) == 0 or exit 1;
  # A guest may have left a link in the folder, which must not lead out of it.
  opendir my $top, $folder or die "its host lacks the folder $folder: $!\n";
  my $inner = sys('openat2', fileno $top, "/$subpath", my $how = pack('Q3', $O_PATH, 0, $RESOLVE_IN_ROOT), 24);
  system(qw(mount --no-canonicalize --rbind), "/proc/$$/fd/$inner", $folder) == 0 or exit 1;
  my ($AT_FDCWD, $AT_RECURSIVE) = (-100, 0x8000);
  sys('mount_setattr', $AT_FDCWD, $folder, $AT_RECURSIVE, my $flags = pack('Q4', 1, 0, 0, 0), 32) if $mode eq 'ro';
  sys('unshare', $CLONE_NEWUSER);
  sys('prctl', $PR_SET_PDEATHSIG, POSIX::SIGKILL, 0, 0, 0);
  kill 'STOP', $$;
  my $code = pack 'H*', $filter;
  sys('prctl', $PR_SET_SECCOMP, $MODE_FILTER, my $program = pack('S x6 P', length($code) / 8, $code), 0, 0);
  # It keeps neither the keeper's lock nor a NIC of the guest.
  my $kept = POSIX::dup(fileno $listener);
  POSIX::dup2($kept, $LISTENER);
  POSIX::close($_) for $LISTENER + 1 .. 1023;
  exec $virtiofsd, "--fd=$LISTENER", '--rlimit-nofile=0', '-o', "source=$folder", '-o', 'log_level=warn' or die "$virtiofsd: $!\n";
}
