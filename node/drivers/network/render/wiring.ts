/**
 * The devices of a router, and its addresses towards its host.
 *
 *   guests ── tap… ─┐            ┌─ vx ── other hosts
 *                   ├── router ──┤
 *   laptops ── gwl… ┘            └─ host ── gwn… ── the host
 */
import { createHash } from 'node:crypto'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import { numberOf, overlaps, printAddress, rangeOf } from '../../../../protocols/ipv4.ts'

/**
 * The addresses for the links between routers and their host, of which each router takes four. They are link-local, so
 * no LAN has them, and avoid the addresses of clouds' metadata services and resolvers.
 */
const LINKS = rangeOf('169.254.64.0/18')
export const VETH = /^gwn[0-9a-f]{10}$/
/**
 * The port of the DNS forwarder on the host. It is not 53, because the host's resolver may listen there on every
 * address.
 */
export const FORWARDER_PORT = 4_753

export type Wiring = {
  /** The host's end of the veth pair. */
  readonly veth: string
  readonly laptops: string
  readonly host: string
  readonly router: string
  /** A second address of the host. Only connections from it reach the guests, so the host needs no route to their subnet. */
  readonly dialer: string
}

const digestOf = (text: string): string => createHash('sha256').update(text).digest('hex').slice(0, 10)

export const tapOf = ({ veth }: Wiring, vm: VmId): string => `tap${digestOf(`${veth} ${vm}`)}`

/**
 * Derives the device names and link addresses of a router.
 * @param host The host's address on the link, from `freeLink`.
 */
export function wiringOf(peer: PeerId, network: string, host: string): Wiring {
  const id = digestOf(`${peer} ${network}`)
  const first = numberOf(host)
  return {
    veth: `gwn${id}`,
    laptops: `gwl${id}`,
    host,
    router: printAddress(first + 1),
    dialer: printAddress(first + 2),
  }
}

export function freeLink(peer: PeerId, network: string, taken: readonly string[]): string {
  const start = Number.parseInt(digestOf(`${peer} ${network}`), 16)
  const at = (step: number): string => printAddress(LINKS.first + (((start + step) * 4) % LINKS.size))
  const isFree = (link: string): boolean => !taken.some((each) => overlaps(`${link}/30`, each))
  return [...taken.keys()].map(at).find(isFree) ?? at(taken.length)
}
