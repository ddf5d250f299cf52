# Joins bridges for a guest before its QEMU starts, so that QEMU needs neither privileges nor a helper. Becomes the program, which inherits
# each card's network device (tap) as a file descriptor. In Perl, because neither sh nor Node can make one, or receive one from QEMU's helper.
#
#   perl taps.pl RECVMSG JOIN [DESCRIPTORS BRIDGE VLANS NAME]... -- PROGRAM ARGUMENT...
#
# RECVMSG is the number of that system call, JOIN the path of bridge-vlan.sh, which explains VLANS. DESCRIPTORS has a number for each
# queue of the device, separated by colons. Only root can have more than one, and only root gives the device its NAME.
use strict;
use warnings;
use POSIX ();
use Socket qw(AF_UNIX SOCK_STREAM);

my ($recvmsg, $join) = splice @ARGV, 0, 2;
# Descriptors up to this number stay open in the programs that this one starts.
$^F = 1023;

while ($ARGV[0] ne '--') {
  my ($descriptors, $bridge, $vlan, $name) = splice @ARGV, 0, 4;
  my @wanted = split /:/, $descriptors;
  if ($> == 0) {
    own_tap($bridge, $vlan, $name, @wanted);
  } else {
    my $tap = helpers_tap($bridge, $vlan);
    POSIX::dup2($tap, $wanted[0]) // die "dup2: $!\n";
    POSIX::close($tap) if $tap != $wanted[0];
  }
}
shift;
exec { $ARGV[0] } @ARGV or die "$ARGV[0]: $!\n";

# It goes with its last descriptor. The flags are IFF_TAP, IFF_NO_PI and IFF_VNET_HDR.
sub own_tap {
  my ($bridge, $vlan, $name, @wanted) = @_;
  my ($TUNSETIFF, $IFF_MULTI_QUEUE) = (0x400454ca, 0x100);
  # The first call writes the name of the new device into the request, so that the others add queues to that device.
  my $request = pack 'Z16 S x22', $name, 0x5002 | (@wanted > 1 ? $IFF_MULTI_QUEUE : 0);
  for my $descriptor (@wanted) {
    open my $tap, '+<', '/dev/net/tun' or die "/dev/net/tun: $!\n";
    ioctl $tap, $TUNSETIFF, $request or die "no device for bridge $bridge: $!\n";
    POSIX::dup2(fileno $tap, $descriptor) // die "dup2: $!\n";
  }
  system('/bin/sh', $join, $$, $vlan, "--br=$bridge", '--tap=' . unpack 'Z16', $request) == 0 or exit 1;
}

sub helpers_tap {
  my ($bridge, $vlan) = @_;
  socketpair(my $ours, my $theirs, AF_UNIX, SOCK_STREAM, 0) or die "socketpair: $!\n";
  my @helper = ('/bin/sh', $join, $$, $vlan, '--use-vnet', '--fd=' . fileno($theirs), "--br=$bridge");
  my $helper = fork // die "fork: $!\n";
  exec @helper or POSIX::_exit(127) if $helper == 0;
  close $theirs;
  my $tap = receive($ours);
  waitpid $helper, 0;
  # The helper has said why.
  exit 1 if $? != 0 || !defined $tap;
  $tap;
}

# One byte with one descriptor. The structures are those of 64-bit Linux: iovec, msghdr and cmsghdr.
sub receive {
  my ($socket) = @_;
  my ($byte, $control) = (pack('x'), pack('x24'));
  # The kernel writes into both, so they must not share their memory with a constant.
  vec($_, 0, 8) = 0 for $byte, $control;
  my $vector = pack 'P Q', $byte, length $byte;
  my $message = pack 'x16 P Q P Q x8', $vector, 1, $control, length $control;
  return undef if syscall($recvmsg + 0, fileno($socket), $message, 0) != 1;
  my ($length, $descriptor) = unpack 'Q x8 i', $control;
  return $length > 0 ? $descriptor : undef;
}
