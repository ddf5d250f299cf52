# Lets the forwarded ports of a process take many clients at once. libslirp, in QEMU and in slirp4netns, listens with a queue of one, so
# the others of a burst wait seconds for their SYN to be repeated. A second listen(2) on the same socket lengthens the queue.
#
#   perl backlog.pl PID
use strict;

my ($PIDFD_OPEN, $PIDFD_GETFD, $SOL_SOCKET, $SO_ACCEPTCONN, $SO_DOMAIN, $AF_INET) = (434, 438, 1, 30, 39, 2);
my $pid = shift() + 0;
my $process = syscall $PIDFD_OPEN, $pid, 0;
opendir my $all, "/proc/$pid/fd" or exit 1;
for my $number (grep { readlink("/proc/$pid/fd/$_") =~ /^socket:/ } readdir $all) {
  open my $socket, '<&=', syscall($PIDFD_GETFD, $process, $number + 0, 0) or next;
  my ($listens, $family) = map unpack('i', getsockopt $socket, $SOL_SOCKET, $_), $SO_ACCEPTCONN, $SO_DOMAIN;
  listen $socket, 4096 if $listens && $family == $AF_INET;
}
