# Gives a guest a macvtap on a NIC of its host, as a file descriptor, and becomes the program.
#
#   perl macvtap.pl UNSHARE SETNS DESCRIPTOR PARENT MAC -- PROGRAM ARGUMENT...      UNSHARE and SETNS are the numbers of system calls
#
# The device is in a network namespace of its own, which only the descriptor keeps alive. So Linux removes it when the guest ends, and the
# host's network has no trace of it.
use strict;
use warnings;
use POSIX ();

my ($unshare, $setns, $descriptor, $parent, $mac) = splice @ARGV, 0, 6;
my $CLONE_NEWNET = 0x40000000;
local $ENV{PATH} = "$ENV{PATH}:/usr/sbin:/sbin";

open my $host, '<', '/proc/self/ns/net' or die "its network namespace: $!\n";
syscall($unshare + 0, $CLONE_NEWNET) == 0 or die "no network namespace for its NIC on the LAN: $!\n";
my @on_host = ('nsenter', "--net=/proc/$$/fd/" . fileno $host);
# The device sends nothing of its own, because a switch would then look for a guest that is still moving here at this host.
my @up = qw(ip link set lan addrgenmode none allmulticast on);
# The device of an earlier start may have the MAC address for another moment.
for (my $tries = 1; ; $tries++) {
  my $is_made = `ip -o link` =~ /^\d+: lan\b/m
    || system(@on_host, qw(ip link add link), $parent, qw(name lan address), $mac, 'netns', $$, qw(type macvtap mode bridge)) == 0;
  last if $is_made && system(@up) == 0 && system(qw(ip link set lan up)) == 0;
  die "its host cannot make a macvtap on $parent\n" if $tries == 20;
  select undef, undef, undef, 0.1;
}

my @numbers = `unshare --mount sh -c 'mount -t sysfs sys /sys && cat /sys/class/net/lan/macvtap/*/dev'` =~ /^(\d+):(\d+)$/ or exit 1;
my $node = "/dev/godwit-macvtap$$";
unlink $node;
system('mknod', '-m', '600', $node, 'c', @numbers) == 0 or exit 1;
my $is_open = open my $tap, '+<', $node;
my $why = $!;
unlink $node;
$is_open or die "its macvtap cannot be opened: $why\n";
POSIX::dup2(fileno $tap, $descriptor) // die "dup2: $!\n";
syscall($setns + 0, fileno $host, $CLONE_NEWNET) == 0 or die "setns: $!\n";
exec { $ARGV[0] } @ARGV or die "$ARGV[0]: $!\n";
