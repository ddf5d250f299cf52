/**
 * Parses `--nic KIND,KEY=VALUE,…` into a NIC of a spec. Each value is either kept or refused, so no value silently
 * replaces another.
 */
import { usage } from '../../failures.ts'

export type Nic = { readonly kind: string; readonly forwards?: readonly string[] | undefined }

/** The keys that may follow the kind of a NIC. */
const KEYS = ['mac', 'vlan', 'trunks', 'address', 'gateway', 'dns', 'rate', 'model', 'forward']

export function nicOf(text: string): Nic {
  const refuse = (why: string): never => usage(`--nic ${text}: ${why}`)
  const [kind = '', ...rest] = text.replace(/^host=(?=lan(,|$))/, '').split(',')
  const bridge = /^bridge=(.+)$/.exec(kind)?.[1]
  const network = ['user', 'lan', 'bridge'].includes(kind)
    ? undefined
    : /^(?:network=)?([^=]+)$/.exec(kind)?.[1]
  const pairs = rest.map((each) => /^([^=]+)=(.+)$/.exec(each)?.slice(1) ?? [])
  if (
    (kind !== 'user' && kind !== 'lan' && (bridge ?? network) === undefined) ||
    pairs.some(([key = '']) => !KEYS.includes(key))
  )
    refuse(`write user, lan, bridge=NAME or the name of a network, then ${KEYS.join(', ')} as ,KEY=VALUE`)
  const values = (name: string): string[] => [
    ...new Set(pairs.flatMap(([key, value = '']) => (key === name ? [value] : []))),
  ]
  const single = (what: string, [first, second]: readonly string[]): string | undefined =>
    second === undefined ? first : refuse(`a NIC has one ${what}, and these are two: ${first}, ${second}`)
  const byFamily = (key: string): (string | undefined)[] => {
    const { IPv4 = [], IPv6 = [] } = Object.groupBy(values(key), (each) =>
      each.includes(':') ? 'IPv6' : 'IPv4',
    )
    return [single(`IPv4 ${key}`, IPv4), single(`IPv6 ${key}`, IPv6)]
  }
  const [address, address6] = byFamily('address')
  const [gateway, gateway6] = byFamily('gateway')
  if (gateway !== undefined && address === undefined) refuse('an IPv4 gateway needs an IPv4 address')
  if (gateway6 !== undefined && address6 === undefined) refuse('an IPv6 gateway needs an IPv6 address')
  const vlan = single('VLAN', values('vlan'))
  if (vlan !== undefined && !/^\d+$/.test(vlan)) refuse('a VLAN is a number from 1 to 4094')
  const nameServers = values('dns')
  const forwards = values('forward')
  const rate = single('rate', values('rate'))
  const [, amount, unit = ''] = /^(\d+(?:\.\d+)?) ?([kmgKMG])(?:[bB]it(?:\/s)?|bps)$/.exec(rate ?? '') ?? []
  if (rate !== undefined && amount === undefined) refuse('write a rate as 500kbit, 10Mbit or 1Gbit')
  const given = {
    bridge,
    network,
    rateMbit: amount && (Number(amount) * 1_000 ** 'kmg'.indexOf(unit.toLowerCase())) / 1_000,
    model: single('model', values('model')),
    mac: single('MAC address', values('mac')),
    vlan: vlan === undefined ? undefined : Number(vlan),
    trunks: values('trunks').join(';') || undefined,
    // A single address of either family goes into `address`.
    ...(address === undefined
      ? { address: address6, gateway: gateway6 }
      : {
          [network === undefined || address.includes('/') ? 'address' : 'fixedAddress']: address,
          gateway,
          address6,
          gateway6,
        }),
    nameServers: nameServers.length === 0 ? undefined : nameServers,
    forwards: forwards.length === 0 ? undefined : forwards,
  }
  return {
    kind: network !== undefined ? 'network' : bridge === undefined ? kind : 'bridge',
    ...Object.fromEntries(Object.entries(given).filter(([, value]) => value !== undefined)),
  }
}
