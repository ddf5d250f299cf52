/**
 * Lets a host reach its own guests on a macvlan or macvtap. Linux passes no frames between those and the host's NIC, so
 * the host gets a macvlan too, the *shim*. The shim carries only routes to single guests.
 */
import { existsSync, readdirSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { isIPv4 } from 'node:net'
import { overlaps } from '../../../protocols/ipv4.ts'
import { turns } from './waits.ts'
import { subnetsOf } from '../network/linux/lan.ts'
import { run } from '../network/linux/programs.ts'

const SHIM = 'godwit-lan'
const FOLDER = `/sys/class/net/${SHIM}`
/**
 * The sender's address in the shim's ARP requests. With the host's address there, the whole LAN would send the host's
 * traffic to the shim. No machine chooses this one for itself (RFC 3927).
 */
const SENDER = '169.254.255.47/32'
/** The most routes. A guest names its own addresses, and could name ever new ones. */
const ROUTES_MAX = 256
/** A route is set again after this time, because a network manager may have removed it. */
const FRESH_MS = 30_000

const routedMs = new Map<string, number>()
const inTurn = turns()

const parentOfShim = (): string | undefined =>
  existsSync(FOLDER)
    ? readdirSync(FOLDER)
        .find((name) => name.startsWith('lower_'))
        ?.slice('lower_'.length)
    : undefined

export const makeShim = (parent: string): Promise<void> =>
  inTurn(async () => {
    if (parentOfShim() === parent) return
    if (existsSync(FOLDER)) await run('ip', ['link', 'delete', SHIM])
    routedMs.clear()
    await run('ip', ['link', 'add', 'link', parent, 'name', SHIM, 'type', 'macvlan', 'mode', 'bridge'])
    // The shim answers ARP only for those guests, so that the LAN keeps sending to the host's own NIC.
    await writeFile(`/proc/sys/net/ipv4/conf/${SHIM}/arp_filter`, '1')
    await writeFile(`/proc/sys/net/ipv4/conf/${SHIM}/arp_announce`, '2')
    await writeFile(`/proc/sys/net/ipv4/conf/${SHIM}/rp_filter`, '2')
    await writeFile(`/proc/sys/net/ipv6/conf/${SHIM}/disable_ipv6`, '1').catch(() => {})
    await run('ip', ['address', 'add', SENDER, 'dev', SHIM, 'scope', 'link'])
    await run('ip', ['link', 'set', SHIM, 'up'])
  })

/** Routes a guest's address through the shim, if the host has one and the address is on its LAN. It never rejects. */
export function routeToGuest(address: string): Promise<void> {
  const route = async (): Promise<void> => {
    const parent = isIPv4(address) ? parentOfShim() : undefined
    const own = parent && subnetsOf(parent).find((subnet) => overlaps(subnet, `${address}/32`))
    if (!own || performance.now() - (routedMs.get(address) ?? -Infinity) < FRESH_MS) return
    await run('ip', ['route', 'replace', address, 'dev', SHIM, 'src', own.replace(/\/.*/, '')])
    routedMs.delete(address)
    routedMs.set(address, performance.now())
    const [oldest] = routedMs.keys()
    if (oldest === undefined || routedMs.size <= ROUTES_MAX) return
    routedMs.delete(oldest)
    await run('ip', ['route', 'delete', oldest, 'dev', SHIM])
  }
  return inTurn(route).catch(() => {})
}
