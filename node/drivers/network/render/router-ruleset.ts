/**
 * Renders the nftables of a router. A connection is filtered where it leaves the network: at the tap of its
 * destination, or on its way to the internet. The rules must give the same result as `verdict` (verdict.ts).
 *
 * Connection tracking does not move with a guest. So TCP is filtered only at its SYN, and a guest that has just moved
 * here gets the answers to datagrams that it may have sent.
 */
import { gatewayOf, NETWORK_MTU, type NetworkRule } from '../../../../protocols/networks.ts'
import type { HostPort, PublishedPort, RouterPlan } from '../router.ts'
import { bytesPerSecond } from './batches.ts'
import { block, chain, hook, table, when } from './nftables.ts'
import { tapOf, type Wiring } from './wiring.ts'

/**
 * The ranges that guests cannot reach as the internet. Clouds serve credentials at link-local addresses. 224.0.0.0/3
 * covers multicast and the tunnels' addresses.
 */
const NOT_INTERNET = ['0.0.0.0/8', '127.0.0.0/8', '169.254.0.0/16', '224.0.0.0/3']
/** The lowest ephemeral port that clients on Linux and Windows use. */
const CLIENT_PORT_MIN = 32_768
const MSS = NETWORK_MTU - 40
/** The burst of the rate limit, which must allow for a guest that sends up to 64 KiB as one packet. */
const BURST_BYTES = 131_072
const VERDICTS = { allow: 'accept', deny: 'drop' } as const

type Facts = {
  /**
   * The host's addresses, which guests must not reach. The table on the host blocks them too, but the host's firewall
   * may flush that table.
   */
  readonly hostAddresses: readonly string[]
  /** The ports that all routers of this host publish on the host. */
  readonly published: readonly HostPort[]
  /** The addresses of the guests that are arriving, or have just arrived. */
  readonly moved: readonly string[]
}

export function routerRuleset(
  plan: RouterPlan,
  wiring: Wiring,
  { hostAddresses, moved, published }: Facts,
): string {
  const { entry, otherSubnets = [], subnet } = plan
  const gateway = gatewayOf(subnet)
  const closed = [...NOT_INTERNET, subnet, ...otherSubnets, ...hostAddresses]
  return table('godwit', [
    addressSet('closed', closed, 'flags interval', 'auto-merge'),
    addressSet(
      'host',
      hostAddresses.filter((each) => !each.startsWith('127.')),
    ),
    addressSet('moved', moved),
    sources(plan, wiring),
    ...rules(plan),
    hook('filter', 'input', 0, [
      'ct direction reply accept',
      'iifname "lo" accept',
      'iifname "tap*" udp dport 67 accept',
      `ip daddr ${gateway} meta l4proto { tcp, udp } th dport 53 accept`,
      `ip daddr ${gateway} icmp type echo-request accept`,
      'meta l4proto tcp reject with tcp reset',
      'reject',
    ]),
    // DHCP replies may leave only through taps, because a request can name any address as its relay.
    hook('filter', 'output', 0, ['oifname != "tap*" udp sport 67 drop']),
    hook('filter', 'forward', 0, [
      `tcp flags & syn == syn tcp option maxseg size > ${MSS} tcp option maxseg size set ${MSS}`,
      'oifname "host" goto outward',
      `iifname "host" ip saddr ${wiring.dialer} oifname "tap*" accept`,
      'iifname "host" ct direction reply accept',
      `iifname "host" ${entry === undefined ? '' : `ip saddr != ${entry.address} `}drop`,
      'oifname "vx" accept',
      'tcp flags & (syn | ack) == syn goto inside',
      'meta l4proto tcp accept',
      'ct state established,related accept',
      'ct mark 1 accept',
      `ip daddr @moved udp dport >= ${CLIENT_PORT_MIN} jump answers`,
      'ip daddr @moved icmp type echo-reply jump answers',
      'goto inside',
    ]),
    chain('outward', [
      'ct direction reply accept',
      // Invalid packets are dropped, because NAT would let them out untranslated.
      'ct state invalid drop',
      'iifname != "tap*" drop',
      ...published.map(({ port, protocol }) => `ip daddr @host ${protocol} dport ${port} goto internet`),
      'ip daddr @closed reject with icmp type admin-prohibited',
      'ct state established,related accept',
      'goto internet',
    ]),
    hook(
      'nat',
      'prerouting',
      -100,
      (entry?.ports ?? []).flatMap((port) => spread(port, wiring)),
    ),
    hook('nat', 'postrouting', 100, [
      `oifname "host" snat to ${wiring.router}`,
      `ip saddr ${wiring.dialer} snat to ${gateway}`,
    ]),
  ])
}

/**
 * Returns the chain that drops forged source addresses and limits rates. It runs before connection tracking, so that a
 * forged packet leaves no entry there.
 */
function sources({ cards, subnet }: RouterPlan, wiring: Wiring): string {
  const limits = cards.flatMap(({ rateMbit, vm }) =>
    rateMbit === undefined
      ? []
      : `iifname "${tapOf(wiring, vm)}" limit rate over ${bytesPerSecond(rateMbit)} bytes/second burst ${BURST_BYTES} bytes drop`,
  )
  // This is a plain set, because a verdict map loses packets while its table is replaced.
  const own = cards.map(({ address, vm }) => `"${tapOf(wiring, vm)}" . ${address}`).sort()
  return hook('filter', 'prerouting', -300, [
    ...limits.sort(),
    ...when(own.length > 0, `iifname . ip saddr { ${own.join(', ')} } accept`),
    `iifname "tap*" ip daddr { 255.255.255.255, ${gatewayOf(subnet)} } udp dport 67 accept`,
    'iifname "tap*" drop',
    `iifname "vx" ip saddr != ${subnet} drop`,
  ])
}

function rules(plan: RouterPlan): string[] {
  // The tags' sets are named by number, because a tag may be an nftables keyword.
  const tags = [...new Set(plan.rules.flatMap(({ from, to }) => [from, to]))].filter(
    (tag) => tag !== 'any' && tag !== 'internet',
  )
  const has = (field: string, tag: string): string[] =>
    when(tags.includes(tag), `ip ${field} @tag${tags.indexOf(tag)}`)
  const match = ({ from, to, protocol, ports }: NetworkRule, [client, server]: string): string[] => [
    ...has(`${client}addr`, from),
    ...has(`${server}addr`, to),
    ...when(protocol !== undefined, `meta l4proto ${protocol}`),
    ...when(ports !== undefined, `th ${server}port >= ${ports?.first} th ${server}port <= ${ports?.last}`),
  ]
  const judge = (rule: NetworkRule): string =>
    [
      ...match(rule, 'sd'),
      ...when(rule.icmpType !== undefined, `icmp type ${rule.icmpType}`),
      VERDICTS[rule.action],
    ].join(' ')
  const answer = { allow: 'goto answer', deny: 'return' }
  const possible = plan.rules.filter(({ from }) => from !== 'internet')
  const inside = possible.filter(({ to }) => to !== 'internet')
  const answered = inside.filter(({ icmpType = 8, protocol }) => protocol !== 'tcp' && icmpType === 8)
  return [
    ...tags.map((tag, at) => addressSet(`tag${at}`, (Object.hasOwn(plan.tags, tag) && plan.tags[tag]) || [])),
    chain('inside', [...inside.map(judge), VERDICTS[plan.default]]),
    chain('internet', possible.filter(({ to }) => to === 'internet').map(judge)),
    // The connection mark keeps a stream flowing even if the moved guest only listens to it.
    chain('answer', ['ct mark set 1', 'accept']),
    chain('answers', [
      ...answered.map((rule) => [...match(rule, 'ds'), answer[rule.action]].join(' ')),
      answer[plan.default],
    ]),
  ]
}

/**
 * Returns the DNAT rule that spreads a published port over its targets, round-robin. Without targets the packet reaches
 * the router itself, which rejects it.
 */
function spread({ port, protocol, targetPort, targets }: PublishedPort, { router }: Wiring): string[] {
  const turns = `numgen inc mod ${targets.length} map { ${targets.map((each, at) => `${at} : ${each}`).join(', ')} }`
  return when(
    targets.length > 0,
    `iifname "host" ip daddr ${router} ${protocol} dport ${port} dnat to ${turns} : ${targetPort}`,
  )
}

const addressSet = (name: string, all: readonly string[], ...options: string[]): string =>
  block(`set ${name}`, [
    'type ipv4_addr',
    ...options,
    ...when(all.length > 0, `elements = { ${[...new Set(all)].sort().join(', ')} }`),
  ])
