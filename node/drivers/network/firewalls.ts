/**
 * Finds the firewalls of a host that drop packets of its routers, whose devices are named gwn…. Packets between guests
 * never pass through those firewalls.
 */
import { FORWARDER_PORT } from './render/wiring.ts'

export type Firewall = { readonly name: string; readonly drops: string; readonly next: string }

type Hook = 'forward' | 'input'
/** A firewall table. `closed` lists the hooks at which it drops packets by default, each with its chain. */
type Table = {
  readonly name: string
  readonly text: string
  readonly closed: readonly (readonly [Hook, string])[]
}

const DROPS = {
  forward: "guests' connections to the internet, and ways in",
  input: "guests' DNS queries for names of the internet",
}

/**
 * Returns the firewalls that would drop packets of routers, each with the command that fixes that.
 * @param rules The output of `nft list ruleset` and `iptables-legacy -S`.
 */
export const firewallsIn = (rules: string): Firewall[] =>
  tablesIn(rules).flatMap((table) =>
    table.closed
      .filter(([hook]) => !hasException(table.text, hook))
      .map(([hook, chain]) => ({ drops: DROPS[hook], ...remedy(table, hook, chain) })),
  )

function tablesIn(rules: string): Table[] {
  const tables = rules.matchAll(/^table ((?:ip|inet) (?!godwit)\S+) \{.*?^\}/gms).map(([text, name = '']) => {
    const chains = text.matchAll(/^\tchain (\S+) \{\s+type filter hook (forward|input) (.*?)^\t\}/gms)
    const closed = chains.filter(([, , , body = '']) =>
      /policy drop|^\s*(counter packets \d+ bytes \d+ )?(drop|reject)/m.test(body),
    )
    return { name, text, closed: [...closed].map(([, chain = '', hook]) => [hook as Hook, chain] as const) }
  })
  const text = rules.match(/^-[PNA] .*/gm)?.join('\n') ?? ''
  const hooks = (['forward', 'input'] as const).map((hook) => [hook, hook.toUpperCase()] as const)
  return [
    ...tables,
    { name: 'ip filter', text, closed: hooks.filter(([, chain]) => text.includes(`-P ${chain} DROP`)) },
  ]
}

const hasException = (text: string, hook: Hook): boolean =>
  text
    .split(/^(?:\tchain|-A) /m)
    .some((chain) => chain.includes('gwn') && /^\S*input|hook input/i.test(chain) === (hook === 'input'))

function remedy({ name, text }: Table, hook: Hook, chain: string): Omit<Firewall, 'drops'> {
  const each = (command: (side: string) => string): string =>
    (hook === 'input' ? ['in'] : ['in', 'out']).map(command).join('; ')
  const iptables = (to: string): string => each((side) => `iptables -I ${to} -${side[0]} gwn+ -j ACCEPT`)
  if (name === 'inet firewalld')
    return {
      name: 'firewalld',
      next: 'firewall-cmd --permanent --zone=trusted --add-interface=gwn+; firewall-cmd --reload',
    }
  if (text.includes('ufw-user-'))
    return {
      name: 'ufw',
      next:
        hook === 'input'
          ? `ufw allow in on gwn+ to any port ${FORWARDER_PORT}`
          : each((side) => `ufw route allow ${side} on gwn+`),
    }
  if (hook === 'forward' && text.includes('DOCKER-USER'))
    return { name: 'Docker', next: iptables('DOCKER-USER') }
  if (name === 'ip filter' && chain === hook.toUpperCase()) return { name: 'iptables', next: iptables(chain) }
  return {
    name: `the table ${name} of nftables`,
    next: each((side) => `nft 'insert rule ${name} ${chain} ${side[0]}ifname "gwn*" accept'`),
  }
}
