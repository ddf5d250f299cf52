/** `verdict` against the kernel: packets meet a router's chains of rules, in a namespace that has only its loopback device. */
import { execFileSync, spawnSync } from 'node:child_process'
import test from 'ava'
import { fc } from '../../../properties.ts'
import { routerRuleset } from '../../../../node/drivers/network/render/router-ruleset.ts'
import { wiringOf } from '../../../../node/drivers/network/render/wiring.ts'
import { type Connection, verdict } from '../../../../node/drivers/network/verdict.ts'
import type { NetworkRule } from '../../../../protocols/networks.ts'
import { ENV } from '../../../lab/namespaces.ts'
import { LONG } from '../../../tier.ts'

const subnet = '10.77.0.0/16'
const WEB = '10.77.0.2'
const DB = '10.77.0.3'
const BOTH = '10.77.0.4'
const LAN = '10.77.0.5'
const LAPTOP = '10.77.0.6'
const OUTSIDE = '192.0.2.1'
const tags = { web: [WEB, BOTH], db: [DB, BOTH], lan: [LAN], laptops: [LAPTOP] }

test('the first rule decides, and neither `any` nor the default closes the internet or the gateway', (t) => {
  const rules: NetworkRule[] = [
    { action: 'allow', from: 'web', to: 'db' },
    { action: 'deny', from: 'web', to: 'any' },
    { action: 'deny', from: 'db', to: 'internet' },
  ]
  const of = (from: string, to: string): object =>
    verdict({ subnet, tags, rules, default: 'deny' }, { from, to, protocol: 'tcp', port: 80 })
  t.deepEqual(of(WEB, DB), { action: 'allow', rule: 1 })
  t.deepEqual(of(WEB, LAPTOP), { action: 'deny', rule: 2 })
  t.deepEqual(of(DB, OUTSIDE), { action: 'deny', rule: 3 })
  t.deepEqual(of(LAN, WEB), { action: 'deny' })
  t.deepEqual(of(WEB, OUTSIDE), { action: 'allow' })
  t.deepEqual(of('10.77.0.1', DB), { action: 'allow' })
})

const TRAFFIC = [
  ...[79, 80, 90, 91].flatMap((port) => (['tcp', 'udp'] as const).map((protocol) => ({ protocol, port }))),
  ...[0, 8, 13].map((icmpType) => ({ protocol: 'icmp' as const, icmpType })),
]
const CONNECTIONS: Connection[] = [WEB, DB, BOTH, LAN, LAPTOP].flatMap((from) =>
  [WEB, DB, BOTH, LAPTOP, OUTSIDE].flatMap((to) => TRAFFIC.map((traffic) => ({ from, to, ...traffic }))),
)

const action = fc.constantFrom('allow', 'deny')
const rule = fc
  .tuple(
    fc.record({
      action,
      from: fc.constantFrom('any', 'web', 'db', 'lan', 'laptops', 'constructor'),
      to: fc.constantFrom('any', 'web', 'db', 'laptops', 'internet', 'accept'),
    }),
    fc.constantFrom<Partial<NetworkRule>[]>(
      {},
      { protocol: 'tcp' },
      { protocol: 'icmp' },
      { protocol: 'tcp', ports: { first: 80, last: 90 } },
      { protocol: 'udp', ports: { first: 80, last: 80 } },
      { protocol: 'icmp', icmpType: 0 },
      { protocol: 'icmp', icmpType: 8 },
    ),
  )
  .map(([ends, traffic]): NetworkRule => ({ ...ends, ...traffic }))

/** The sender of a packet that is dropped on its way out gets EPERM. */
const HOOK = `
add chain ip godwit trial { type filter hook output priority -400; }
add rule ip godwit trial ip daddr ${subnet} goto inside
add rule ip godwit trial goto internet
`
const SENDER = String.raw`
use Socket;
socket(my $raw, AF_INET, SOCK_RAW, 255) or die $!;
for (@ARGV) {
  my ($from, $to, $protocol, $number) = split;
  my $ip = pack('C x7 C C x2 a4 a4', 0x45, 64, {icmp => 1, tcp => 6, udp => 17}->{$protocol}, inet_aton($from), inet_aton($to));
  my $rest = $protocol eq 'icmp' ? pack('C x19', $number) : pack('n n x16', 40000, $number);
  print send($raw, $ip . $rest, 0, pack_sockaddr_in(0, inet_aton($to))) ? "allow\n" : $!{EPERM} ? "deny\n" : "$!\n";
}`
const SETUP = 'ip link set lo up && ip route add default dev lo && cat | nft -f - && exec "$@"'

const withNftables =
  spawnSync('unshare', ['--net', 'nft', 'list', 'tables'], { env: ENV }).status === 0 ? test : test.skip

withNftables('nftables agrees on every connection', (t) => {
  const packets = CONNECTIONS.map(
    ({ from, icmpType, port, protocol, to }) => `${from} ${to} ${protocol} ${port ?? icmpType}`,
  )
  const lists = fc.record({ default: action, rules: fc.array(rule, { minLength: 6, maxLength: 16 }) })
  for (const rules of fc.sample(lists, { seed: 1, numRuns: LONG ? 200 : 12 })) {
    const plan = { id: 'shop', name: 'shop', subnet, tags, cards: [], routes: {}, names: {}, ...rules }
    const input =
      routerRuleset(plan, wiringOf('peer', 'shop', '169.254.64.0'), {
        hostAddresses: [],
        moved: [],
        published: [],
      }) + HOOK
    const found = execFileSync(
      'unshare',
      ['--net', 'sh', '-c', SETUP, 'sh', 'perl', '-e', SENDER, ...packets],
      { env: ENV, input, encoding: 'utf8' },
    ).split('\n')
    t.deepEqual(
      CONNECTIONS.filter((each, at) => verdict(plan, each).action !== found[at]),
      [],
      JSON.stringify(rules),
    )
  }
})
