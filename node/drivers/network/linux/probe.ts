/**
 * Sends a ping, a SYN or an empty datagram from a router to one of its guests. It uses Perl, because Node has no raw
 * sockets, and cannot enter a namespace.
 */
import type { Echo, Probe } from '../router.ts'
import type { Namespace } from './namespace.ts'
import { setupFailure } from './programs.ts'

/**
 * The script tries three times for one second each, because a guest rate-limits its ICMP errors. It measures time with
 * `select`, the only precise clock in perl-base.
 */
const SCRIPT = String.raw`
use Socket; use Fcntl;
my ($address, $protocol, $port) = @ARGV;
my %kinds = (tcp => [SOCK_STREAM, 6], udp => [SOCK_DGRAM, 17], icmp => [SOCK_RAW, 1]);
my $id = $$ % 0xf000;
for (1 .. 3) {
  socket(my $socket, AF_INET, $kinds{$protocol}[0], $kinds{$protocol}[1]) or die "socket: $!\n";
  fcntl($socket, F_SETFL, O_NONBLOCK);
  connect($socket, pack_sockaddr_in($port, inet_aton($address))) or $!{EINPROGRESS} or last;
  send($socket, $protocol eq 'udp' ? '' : pack('n4', 0x800, 0xf7ff - $id, $id, 0), 0) if $protocol ne 'tcp';
  for (my $left = 1; $left > 0;) {
    vec(my $set = '', fileno($socket), 1) = 1;
    (my $ready, $left) = $protocol eq 'tcp' ? select(undef, $set, undef, $left) : select($set, undef, undef, $left);
    last if $ready < 1;
    $! = my $error = unpack('i', getsockopt($socket, SOL_SOCKET, SO_ERROR));
    last if $error && !$!{ECONNREFUSED};
    if ($protocol eq 'icmp') {
      recv($socket, my $packet, 64, 0);
      next if substr($packet, 20, 1) ne "\0" || substr($packet, 24, 2) ne pack('n', $id);
    }
    print $error ? 'closed ' : 'open ', 1000 * (1 - $left);
    exit;
  }
}
print 'silent 0';
`

export async function probeFrom(
  router: Namespace | undefined,
  { address, port = 0, protocol }: Probe,
): Promise<Echo> {
  if (router === undefined) throw setupFailure('nsenter', 'the network has no router here')
  const [state, ms] = (await router.run('perl', ['-e', SCRIPT, address, protocol, `${port}`])).split(' ')
  return { state: state as Echo['state'], rttMs: Number(ms) }
}
