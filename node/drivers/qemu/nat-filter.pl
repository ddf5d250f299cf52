# Starts passt and a filter for the frames that one NIC sends (passt.ts), and then becomes PROGRAM. Both end when QEMU closes its sockets.
# If the filter ends first, the NIC sends nothing. It is in Perl, because it stays for the life of the guest and takes 3 MiB.
#
#   perl nat-filter.pl DESCRIPTOR SUBNET PORTS FORWARDED PASST ARGUMENT... -- PROGRAM ARGUMENT...
#
# DESCRIPTOR: the first of QEMU's three sockets. SUBNET: N of 10.0.N.0/24. PORTS: the ports of the host's loopback that the guest may reach,
# as 80,443. FORWARDED: the guest's forwarded ports, as tcp22,udp53. Each frame on a socket follows its length, in four bytes.
use strict;
use POSIX ();
use Socket;

my ($descriptor, $subnet, $ports, $forwards) = splice @ARGV, 0, 4;
my @passt;
push @passt, shift while $ARGV[0] ne '--';
shift;
my %is_listed = map { $_ => 1 } split /,/, $ports;
my %is_forwarded = map { $_ => 1 } split /,/, $forwards;
my %PROTOCOLS = (6 => 'tcp', 17 => 'udp');
my ($NOBODY, $REFUSALS_MAX, $QUEUE_BYTES_MAX, $FIRST_CLIENT_PORT) = (65534, 16, 1 << 20, 32768);
my %refused;

# Returns where a frame goes: `passt`, `nat` for QEMU's own NAT, or nothing.
sub way_of {
  my $type = unpack 'x12 n', $_[0];
  return 'nat' if $type == 0x0806;
  return way_of_ipv4(substr $_[0], 14) if $type == 0x0800 && length $_[0] >= 34;
  return way_of_ipv6(substr $_[0], 14) if $type == 0x86dd && length $_[0] >= 54;
  '';
}

sub way_of_ipv4 {
  my ($first, $fragment, $number, @to) = unpack 'C x5 n x C x6 C4', $_[0];
  my $is_inside = "@to[0 .. 2]" eq "10 0 $subnet";
  my $is_local = $is_inside || $to[0] == 0 || $to[0] == 127 || $to[0] == 255;
  # A later fragment could overwrite the port of the first, and passt joins no fragments.
  return $is_local ? '' : 'nat' if $fragment & 0x3fff;
  my ($protocol, $start) = ($PROTOCOLS{$number}, 4 * ($first & 15));
  return '' if $start < 20 || length $_[0] < $start + 8;
  my ($from, $port, $flags) = unpack 'n n x9 C', substr($_[0], $start, 14) . "\0" x 6;
  return $is_forwarded{"$protocol$from"} ? 'nat' : 'passt' if !$is_local;
  # QEMU answers pings to the gateway, and DHCP, by itself.
  my $is_gateway = $is_inside && $to[3] == 2;
  return 'nat' if $number == 1 && $is_gateway || $number == 17 && $port == 67 && ($is_gateway || "@to" eq '255 255 255 255');
  return '' if $to[0] == 255 || $is_inside && $to[3] == 255;
  way_to_host($protocol, $from, $port, $flags, $is_inside && $to[3] == 3);
}

sub way_of_ipv6 {
  my ($number, $to, $from, $port, $flags) = unpack 'x6 C x17 a16 n n x9 C', $_[0] . "\0" x 14;
  # Global and unique local addresses are other machines. ICMP reaches no service.
  return 'nat' if $to =~ /^[\x20-\x3f\xfc\xfd]/ || $number == 58;
  return '' if $to =~ /^\xff/;
  way_to_host($PROTOCOLS{$number}, $from, $port, $flags, scalar $to =~ /^\xfe\xc0\0{5}.\0{7}\x03\z/s);
}

sub way_to_host {
  my ($protocol, $from, $port, $flags, $is_resolver) = @_;
  return '' if !$protocol;
  return 'nat' if $is_listed{$port} || $is_resolver && $port == 53;
  # Clients on the host's loopback get their answers: only a SYN without ACK opens a connection.
  return 'nat' if $protocol eq 'tcp' ? ($flags & 0x12) != 0x02 : $is_forwarded{"udp$from"} && $port >= $FIRST_CLIENT_PORT;
  print STDERR "loopback refused: $protocol $port\n" if keys %refused < $REFUSALS_MAX && !$refused{"$protocol$port"}++;
  '';
}

# The filter never waits for a socket to take a frame, because QEMU waits for the filter. A full queue loses frames, as a switch does.
sub filter {
  my ($guest, %sockets) = @_;
  my ($frames, %queues) = ('', map { $_ => '' } keys %sockets);
  while (1) {
    my ($readable, $writable) = ('', '');
    vec($readable, fileno $guest, 1) = 1;
    vec($writable, fileno $sockets{$_}, 1) = 1 for grep length $queues{$_}, keys %queues;
    select($readable, $writable, undef, undef) > 0 or next;
    if (vec $readable, fileno $guest, 1) { sysread $guest, $frames, 1 << 16, length $frames or return }
    while (length $frames >= 4 && length $frames >= 4 + (my $length = unpack 'N', $frames)) {
      my $framed = substr $frames, 0, 4 + $length, '';
      my $way = $length >= 14 && way_of(substr $framed, 4);
      $queues{$way} .= $framed if $way && length $queues{$way} < $QUEUE_BYTES_MAX;
    }
    for my $way (grep length $queues{$_}, keys %queues) {
      my $sent = send $sockets{$way}, $queues{$way}, MSG_DONTWAIT | MSG_NOSIGNAL;
      substr $queues{$way}, 0, $sent // ($! == POSIX::EAGAIN ? 0 : length $queues{$way}), '';
    }
  }
}

sub pair { socketpair my $one, my $other, AF_UNIX, SOCK_STREAM, 0 or die "no sockets for passt: $!\n"; [$one, $other] }

# Forks, and returns true in the child. That has only the given sockets, so it does not hold the lock of the VM.
sub is_child_with {
  return 0 if fork // die "no process for passt: $!\n";
  my %is_kept = map { $_ => 1 } 0 .. 2, map fileno $_, @_;
  opendir my $all, '/proc/self/fd' or die "/proc/self/fd: $!\n";
  my @open = grep /^\d/, readdir $all;
  closedir $all;
  POSIX::close($_) for grep !$is_kept{$_}, @open;
  1;
}

my ($from_guest, $to_nat, $to_guest) = map pair(), 1 .. 3;
if (is_child_with($to_guest->[1])) {
  POSIX::dup2(fileno $to_guest->[1], $descriptor);
  exec @passt, "--fd=$descriptor" or die "$passt[0]: $!\n";
}
if (is_child_with($from_guest->[1], $to_nat->[1], $to_guest->[0])) {
  $0 = 'godwit-nat-filter';
  if ($> == 0) { $) = "$NOBODY $NOBODY"; POSIX::setgid($NOBODY); POSIX::setuid($NOBODY) }
  filter($from_guest->[1], nat => $to_nat->[1], passt => $to_guest->[0]);
  POSIX::_exit(0);
}
POSIX::dup2(fileno $_->[0], $descriptor++) or die "no descriptor for passt: $!\n" for $from_guest, $to_nat, $to_guest;
exec { $ARGV[0] } @ARGV or die "$ARGV[0]: $!\n";
