# Sends and reports ICMP echoes in the namespace of the tunnels; Node has no raw sockets. Ends with its input.
#
#   in:   ADDRESS BYTES TIME
#   out:  TYPE ADDRESS BYTES TIME      0: a reply; 8: a request of another host, which the kernel answers
use strict;
use warnings;
use Socket;

socket(my $icmp, AF_INET, SOCK_RAW, 1) or die "no raw socket: $!\n";
$| = 1;
my ($watched, $input) = ('', '');
vec($watched, $_, 1) = 1 for 0, fileno $icmp;
while (1) {
  next if select(my $ready = $watched, undef, undef, undef) < 1;
  if (vec($ready, fileno $icmp, 1) && defined recv($icmp, my $packet, 2048, MSG_DONTWAIT)) {
    my ($from, $type, $time) = length $packet < 36 ? () : unpack 'x12 a4 x4 C x7 d', $packet;
    printf "%d %s %d %.3f\n", $type, inet_ntoa($from), length $packet, $time if defined $time;
  }
  next if !vec($ready, 0, 1);
  sysread(STDIN, $input, 4096, length $input) or exit;
  while ($input =~ s/^(\S+) (\d+) (\S+)\n//) {
    my $echo = pack 'C x7 d x' . ($2 > 36 ? $2 - 36 : 0), 8, $3;
    my $sum = unpack '%32n*', $echo;
    $sum = ($sum & 0xffff) + ($sum >> 16) for 1, 2;
    substr($echo, 2, 2) = pack 'n', ~$sum & 0xffff;
    send $icmp, $echo, MSG_DONTWAIT, pack_sockaddr_in(0, inet_aton($1));
  }
}
