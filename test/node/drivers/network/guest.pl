# What the tests of routers do in a namespace that stands for a guest. Perl starts in a twentieth of Node's time.
#
#   serve NAME                        answers each line on TCP and UDP ports 7 and 8 with NAME and the sender's address
#   talk PROTOCOL ADDRESS PORT [FROM] sends its input, and prints the answers
#   ask  PROTOCOL ADDRESS PORT [FROM] prints one answer, or `silent`, or `refused`
#   dhcp ADDRESS [SERVER]             asks for the address of an earlier lease or of an offer, and prints ack and the MTU, or nak
#   name SERVER NAME                  prints the last address of the answer
#   pump                              is the cable between the taps at descriptors 20 and 21
use strict;
use warnings;
use IO::Select;
use IO::Socket::INET;

$| = 1;
my ($mode, @args) = @ARGV;
my $SECONDS = 2;
$SIG{ALRM} = sub { print "silent\n"; exit };
sub refused { print "refused\n"; exit }
sub dial { IO::Socket::INET->new(Proto => $_[0], PeerAddr => $_[1], PeerPort => $_[2], LocalAddr => $_[3]) or refused() }
sub answer { defined $_[0]->recv(my $text, 2000) or refused(); $text }

sub copy {
  my %to = map { (fileno $_->[0], $_->[1]) } @_;
  my $select = IO::Select->new(map { $_->[0] } @_);
  while (1) { for ($select->can_read) { sysread $_, my $data, 70000 or exit; syswrite $to{fileno $_}, $data } }
}

if ($mode eq 'serve') {
  my @listeners = map { IO::Socket::INET->new(LocalPort => $_, Listen => 64) or die $! } 7, 8;
  my $select = IO::Select->new(@listeners, map { IO::Socket::INET->new(LocalPort => $_, Proto => 'udp') } 7, 8);
  print "$$\n";
  while (1) {
    for my $socket ($select->can_read) {
      if (grep { $_ == $socket } @listeners) { $select->add(scalar $socket->accept); next }
      my $from = recv $socket, my $line, 2000, 0;
      if (!$line) { $select->remove($socket); next }
      $from ||= getpeername $socket or next;
      send $socket, "$args[0] " . inet_ntoa((sockaddr_in $from)[1]) . "\n", 0, $from;
    }
  }
}
if ($mode eq 'pump') {
  my ($one, $other) = map { open my $tap, '+<&=', $_ or die $!; $tap } 20, 21;
  print "\n";
  copy([$one, $other], [$other, $one]);
}
if ($mode eq 'talk') {
  my $socket = dial(@args);
  copy([\*STDIN, $socket], [$socket, \*STDOUT]);
}
alarm $SECONDS;
if ($mode eq 'ask') {
  my $socket = dial(@args);
  syswrite $socket, "hello\n";
  print answer($socket);
} elsif ($mode eq 'name') {
  my $socket = dial('udp', $args[0], 53);
  syswrite $socket, pack('n3 x6', 1, 256, 1) . pack('(C/a)*', split /\./, $args[1]) . pack('x n2', 1, 1);
  my $answer = answer($socket);
  print unpack('x6 n', $answer) ? inet_ntoa(substr $answer, -4) : 'none';
} elsif ($mode eq 'dhcp') {
  my $socket = IO::Socket::INET->new(Proto => 'udp', LocalPort => 68, Broadcast => 1) or die $!;
  my $server = $args[1] ? pack('C C/a', 54, inet_aton $args[1]) : '';
  my $request = pack 'C3 x N x20 H12 x202 N C5 a4 a* C x60', 1, 1, 6, 1, '525400000001', 0x63825363, 53, 1, 3, 50, 4, inet_aton($args[0]), $server, 255;
  send $socket, $request, 0, sockaddr_in(67, INADDR_BROADCAST);
  my ($rest, %options) = substr answer($socket), 240;
  while (ord $rest != 255) { (my ($key, $value), $rest) = unpack 'C C/a a*', $rest; $options{$key} = $value }
  print ord $options{53} == 5 ? "ack $options{12} " . unpack('n', $options{26}) : 'nak';
}
