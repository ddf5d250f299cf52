# Opens taps in the namespaces of routers, and becomes the program, which inherits each tap and its namespace as file descriptors. In Perl,
# because neither sh nor Node has these system calls.
#
#   perl network-taps.pl SETNS [DESCRIPTOR TAP DESCRIPTOR NAMESPACE]... -- PROGRAM ARGUMENT...
#
# SETNS is the number of that system call.
use strict;
use warnings;
use POSIX ();

my ($CLONE_NEWNET, $TUNSETIFF) = (0x40000000, 0x400454ca);
# IFF_TAP, IFF_NO_PI and IFF_VNET_HDR.
my $FLAGS = 0x5002;
my $setns = shift() + 0;

open my $home, '<', '/proc/self/ns/net' or die "its own network namespace: $!\n";
while ($ARGV[0] ne '--') {
  my ($tap_at, $name, $namespace_at, $path) = splice @ARGV, 0, 4;
  open my $namespace, '<', $path or die "the router of its network is gone: $!\n";
  syscall($setns, fileno $namespace, $CLONE_NEWNET) == 0 or die "setns: $!\n";
  # The kernel would make another one, which leads nowhere.
  -e "/proc/sys/net/ipv4/conf/$name" or die "the router of its network has no $name\n";
  open my $tap, '+<', '/dev/net/tun' or die "/dev/net/tun: $!\n";
  my $request = pack 'Z16 S x22', $name, $FLAGS;
  ioctl $tap, $TUNSETIFF, $request or die "$name: $!\n";
  send_filler($name) if grep { $_ eq '-incoming' } @ARGV;
  POSIX::dup2(fileno $tap, $tap_at) // die "dup2: $!\n";
  POSIX::dup2(fileno $namespace, $namespace_at) // die "dup2: $!\n";
}
syscall($setns, fileno $home, $CLONE_NEWNET) == 0 or die "setns: $!\n";
shift;
exec { $ARGV[0] } @ARGV or die "$ARGV[0]: $!\n";

# A QEMU that waits for a guest reads one frame ahead, and that frame never reaches the guest. This empty one takes the place of the
# first packet of the pause. A failure costs only that packet.
sub send_filler {
  my ($AF_PACKET, $SOCK_RAW, $SIOCGIFINDEX, $SOL_PACKET, $PACKET_QDISC_BYPASS) = (17, 3, 0x8933, 263, 20);
  socket my $socket, $AF_PACKET, $SOCK_RAW, 0 or return;
  my $request = pack 'Z16 x24', @_;
  ioctl $socket, $SIOCGIFINDEX, $request or return;
  # The tap's queue starts some time after its carrier.
  setsockopt $socket, $SOL_PACKET, $PACKET_QDISC_BYPASS, 1;
  send $socket, pack('x60'), 0, pack('S x2 i x12', $AF_PACKET, unpack 'x16 i', $request);
}
