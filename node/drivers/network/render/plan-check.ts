/** Validates the strings of a router's plan a last time, before they go into commands and files that root runs. */
import { IPV4, SUBNET } from '../../../../protocols/ipv4.ts'
import type { RouterPlan } from '../router.ts'

export function whyMalformed({
  cards,
  entry,
  id,
  names,
  otherSubnets = [],
  routes,
  subnet,
  tags,
}: RouterPlan): string | undefined {
  const laptops = entry?.laptops?.all ?? []
  const holders = [...cards, ...laptops, ...(entry === undefined ? [] : [entry])]
  const targets = entry?.ports.flatMap((port) => port.targets) ?? []
  const rows: [what: string, RegExp, readonly string[]][] = [
    ['an id', /^\w+$/, [id]],
    ['a subnet', SUBNET, [subnet, ...otherSubnets]],
    [
      'an address',
      IPV4,
      [
        holders.map(({ address }) => address),
        targets,
        Object.keys(routes),
        ...Object.values(names),
        ...Object.values(tags),
      ].flat(),
    ],
    ['a name', /^[\w.-]{1,253}$/, [...Object.keys(names), ...cards.map(({ name }) => name)]],
    ['a MAC address', /^([0-9a-f]{2}:){5}[0-9a-f]{2}$/i, cards.map(({ mac }) => mac)],
    ['a key', /^[A-Za-z0-9+/]{43}=$/, laptops.map(({ key }) => key)],
  ]
  const wrong = rows.find(([, pattern, texts]) => texts.some((text) => !pattern.test(text)))
  return wrong && `${wrong[0]} in its plan is malformed`
}
