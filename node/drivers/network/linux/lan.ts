/** Finds the interface that `--nic lan` means on this host, and tells why no guest can be on it. It changes nothing. */
import { existsSync, readdirSync } from 'node:fs'
import { networkInterfaces } from 'node:os'
import { overlaps } from '../../../../protocols/ipv4.ts'
import { textOf } from '../../../base/files.ts'
import { PRIVATE } from '../subnets.ts'

export type LanSettings = { readonly interface: string; readonly public: boolean }
export type Lan = { readonly name: string; readonly isBridge: boolean; readonly lacks?: string }

const NETWORKS = '/sys/class/net'
const ETHERNET = '1'
/** The subnets in which no address is reachable from the internet. */
const NOT_PUBLIC = [...PRIVATE, '169.254.0.0/16', '127.0.0.0/8']

/** Returns the interface with the best default route of IPv4, or else of IPv6. */
export function defaultInterface(): string | undefined {
  const rowsOf = (file: string): string[][] =>
    textOf(`/proc/net/${file}`)
      .split('\n')
      .map((line) => line.split(/\s+/))
  const ipv4 = rowsOf('route').filter(
    (row) => row[1] === '00000000' && row[7] === '00000000' && row[0] !== '*',
  )
  const ipv6 = rowsOf('ipv6_route').filter((row) => row[1] === '00' && row[9] !== 'lo')
  return ipv4.toSorted((a, b) => Number(a[6]) - Number(b[6]))[0]?.[0] ?? ipv6[0]?.[9]
}

/** Returns an interface's IPv4 addresses with their prefixes. */
export const subnetsOf = (name: string): string[] =>
  (networkInterfaces()[name] ?? []).flatMap(({ cidr, family }) => (family === 'IPv4' && cidr ? cidr : []))

const has = (name: string, file: string): boolean => existsSync(`${NETWORKS}/${name}/${file}`)

/** A site whose router is off has no default route. Its LAN is then the only physical link or bridge with an address. */
function onlyLink(): string | undefined {
  const isPhysical = (name: string): boolean =>
    has(name, 'device') || (has(name, 'brif') && readdirSync(`${NETWORKS}/${name}/brif`).some(isPhysical))
  const links = Object.keys(networkInterfaces()).filter(isPhysical)
  return links.length === 1 ? links[0] : undefined
}

export function findLan(settings: LanSettings): Lan {
  const name = settings.interface === 'auto' ? (defaultInterface() ?? onlyLink() ?? '') : settings.interface
  const lacks = whyNoLan(name, settings)
  return { name, isBridge: name !== '' && has(name, 'bridge'), ...(lacks && { lacks }) }
}

function whyNoLan(name: string, settings: LanSettings): string | undefined {
  const another = '`lan.interface` in its configuration names another'
  if (name === 'off') return '`lan.interface` is off in its configuration'
  if (process.getuid?.() !== 0) return 'its peer does not run as root'
  if (name === '') return 'it has no default route; name its NIC as `lan.interface` in its configuration'
  if (!has(name, 'type')) return `it has no interface ${name}; ${another}`
  if (has(name, 'wireless') || has(name, 'phy80211'))
    return `${name} is Wi-Fi, where an access point drops the frames of other MAC addresses; use a cable, or --nic user`
  if (textOf(`${NETWORKS}/${name}/type`).trim() !== ETHERNET) return `${name} is no Ethernet; ${another}`
  const open = subnetsOf(name)
    .map((subnet) => subnet.replace(/\/.*/, ''))
    .find((address) => !NOT_PUBLIC.some((each) => overlaps(each, `${address}/32`)))
  return open === undefined || settings.public
    ? undefined
    : `${name} has the public address ${open}, so the guest would be on the internet; \`lan.public: true\` in its configuration allows that`
}
