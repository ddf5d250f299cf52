# The DNS resolver of a container on several networks, at the address that Docker's has. A program takes the first "no such name" that it
# gets, so this one asks the routers of all its networks, and prefers the answer of the earliest that knows the name.
#
#   perl resolver.pl READY ROUTERS SERVERS      lists of addresses with commas; SERVERS get the names that no network can have
#
# It runs in the container's network namespace, writes the file READY when it listens, and then gives up the rights of root.
use strict;
use Socket qw(:DEFAULT inet_pton pack_sockaddr_in6);

my ($ready, @lists) = @ARGV;
my ($routers, $servers) = map [ split /,/ ], @lists;
# An earlier router knows its own names at once. It takes longer only to ask the LAN's server.
my ($PREFERENCE_SECONDS, $ANSWER_SECONDS, $QUERIES_MAX, $NOBODY) = (0.1, 4, 64, 65534);
my @queries;

socket(my $listener, AF_INET, SOCK_DGRAM, 0) or die "socket: $!\n";
bind($listener, pack_sockaddr_in(53, inet_aton('127.0.0.11'))) or die "127.0.0.11: $!\n";
open my $uptime, '<', '/proc/uptime' or die "/proc/uptime: $!\n";
my $out;
open($out, '>', $ready) && print($out "ready\n") && close($out) or die "$ready: $!\n";
($(, $)) = ($NOBODY, "$NOBODY $NOBODY");
($<, $>) = ($NOBODY, $NOBODY);

sub now { sysseek $uptime, 0, 0; sysread $uptime, my $text, 64; $text + 0 }

sub is_of_networks {
  my ($at, @labels) = 12;
  while ($at < length $_[0] and my $length = ord substr $_[0], $at, 1) { push @labels, substr $_[0], $at + 1, $length; $at += $length + 1 }
  @labels == 1 || lc $labels[-1] eq 'internal';
}

sub ask {
  my ($address, $packet) = @_;
  my $is_ipv6 = $address =~ /:/;
  socket(my $socket, $is_ipv6 ? AF_INET6 : AF_INET, SOCK_DGRAM, 0) or return;
  my $to = $is_ipv6 ? pack_sockaddr_in6(53, inet_pton(AF_INET6, $address)) : pack_sockaddr_in(53, inet_aton($address));
  connect($socket, $to) && send($socket, $packet, 0) ? { socket => $socket } : ();
}

# Returns the answer for the client, an empty text if there will be none, or undefined while a better one may come.
sub answer_of {
  my ($query) = @_;
  my $waited = now() - $query->{since};
  my @asked = @{ $query->{asked} };
  for my $each (@asked) {
    return undef if !defined $each->{answer} && $waited < $PREFERENCE_SECONDS;
    return $each->{answer} if length $each->{answer} > 3 && (vec($each->{answer}, 3, 8) & 15) == 0;
  }
  return undef if $waited < $ANSWER_SECONDS && grep !defined $_->{answer}, @asked;
  (grep(length, map $_->{answer}, @asked), '')[0];
}

while (1) {
  my @open = grep !defined $_->{answer}, map @{ $_->{asked} }, @queries;
  my $readable = '';
  vec($readable, fileno $_, 1) = 1 for $listener, map $_->{socket}, @open;
  select($readable, undef, undef, @queries ? 0.02 : undef) >= 0 or next;
  recv($_->{socket}, $_->{answer}, 4096, MSG_DONTWAIT) // ($_->{answer} = '') for grep vec($readable, fileno $_->{socket}, 1), @open;
  if (vec($readable, fileno $listener, 1) and my $client = recv $listener, my $packet, 4096, MSG_DONTWAIT) {
    my @asked = map ask($_, $packet), is_of_networks($packet) ? @$routers : @$servers;
    push @queries, { client => $client, since => now(), asked => \@asked };
    shift @queries if @queries > $QUERIES_MAX;
  }
  @queries = grep { my $answer = answer_of($_); send $listener, $answer, 0, $_->{client} if length $answer; !defined $answer } @queries;
}
