/** Firewalls in made-up rulesets, which have the chains that each program makes. */
import test from 'ava'
import { firewallsIn } from '../../../../node/drivers/network/firewalls.ts'

const chain = (name: string, ...rules: string[]): string =>
  `\tchain ${name} {\n${rules.map((rule) => `\t\t${rule}\n`).join('')}\t}\n`
const hook = (at: string, policy = 'drop'): string =>
  `type filter hook ${at} priority filter; policy ${policy};`
const table = (name: string, ...chains: string[]): string => `table ${name} {\n${chains.join('\n')}}\n`
const FORWARD = chain('FORWARD', hook('forward'))
const INPUT = chain('INPUT', hook('input'))
const OURS = 'iifname "gwn*" accept'

const rows: [title: string, rules: string, next: RegExp[]][] = [
  ['none', table('ip filter', chain('FORWARD', hook('forward', 'accept'), 'ct state invalid drop')), []],
  [
    'the own table, and one for IPv6',
    table('ip godwit-forwarding', FORWARD) + table('ip6 filter', FORWARD),
    [],
  ],
  ['Docker', table('ip filter', FORWARD, chain('DOCKER-USER')), [/DOCKER-USER -i gwn\+.*-o gwn\+/]],
  ['Docker with an exception', table('ip filter', FORWARD, chain('DOCKER-USER', OURS)), []],
  ['Docker on legacy iptables', '-P INPUT ACCEPT\n-P FORWARD DROP\n-N DOCKER-USER\n', [/DOCKER-USER/]],
  ['ufw', table('ip filter', INPUT, FORWARD, chain('ufw-user-input')), [/^ufw allow in/, /^ufw route allow/]],
  [
    'ufw that forwards',
    table('ip filter', INPUT, FORWARD, chain('ufw-user-forward', OURS)),
    [/^ufw allow in/],
  ],
  [
    'firewalld',
    table(
      'inet firewalld',
      chain('filter_FORWARD', hook('forward', 'accept'), 'reject with icmpx admin-prohibited'),
    ),
    [/^firewall-cmd/],
  ],
]

for (const [title, rules, next] of rows)
  test(`firewalls: ${title}`, (t) => {
    const found = firewallsIn(rules)
    t.is(found.length, next.length)
    for (const [at, pattern] of next.entries()) t.regex(found[at]?.next ?? '', pattern)
  })
