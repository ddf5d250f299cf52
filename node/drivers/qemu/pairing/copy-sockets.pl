# Opens the sockets of a copy's daemon, and becomes the program, which inherits them. In Perl, because neither sh nor Node can set
# TCP_NODELAY on a listening socket. Connections inherit that option; without it QEMU 7.2 delays its answers.
#
#   perl copy-sockets.pl ADDRESS FIRST-LAST PORT-FILE QMP-PATH PROGRAM ARGUMENT...
#
# Descriptor 20 listens on the first free port of the range, which is written to PORT-FILE. Descriptor 21 listens on QMP-PATH.
use strict;
use warnings;
use POSIX ();
use Socket qw(:DEFAULT IPPROTO_TCP TCP_NODELAY inet_pton pack_sockaddr_in6);

my ($address, $range, $file, $path) = splice @ARGV, 0, 4;
my ($first, $last) = split /-/, $range;
my $family = $address =~ /:/ ? AF_INET6 : AF_INET;
my $host = inet_pton($family, $address) // die "$address is no IP address\n";

my ($tcp, $port);
for my $next ($first .. $last) {
  socket(my $socket, $family, SOCK_STREAM, 0) or die "socket: $!\n";
  setsockopt($socket, SOL_SOCKET, SO_REUSEADDR, 1) && setsockopt($socket, IPPROTO_TCP, TCP_NODELAY, 1) or die "setsockopt: $!\n";
  my $end = $family == AF_INET ? pack_sockaddr_in($next, $host) : pack_sockaddr_in6($next, $host);
  if (bind($socket, $end) && listen($socket, SOMAXCONN)) {
    ($tcp, $port) = ($socket, $next);
    last;
  }
  die "its copy cannot listen on $address, port $next: $!\n" if $! != POSIX::EADDRINUSE;
}
die "its copy finds no free port in $range on $address; widen copyPorts in the configuration\n" if !defined $tcp;

socket(my $qmp, AF_UNIX, SOCK_STREAM, 0) or die "socket: $!\n";
unlink $path;
bind($qmp, pack_sockaddr_un($path)) && listen($qmp, SOMAXCONN) or die "$path: $!\n";
POSIX::dup2(fileno($tcp), 20) && POSIX::dup2(fileno($qmp), 21) or die "dup2: $!\n";

open(my $out, '>', $file) or die "$file: $!\n";
print($out "$port\n") && close($out) or die "$file: $!\n";
exec { $ARGV[0] } @ARGV or die "$ARGV[0]: $!\n";
