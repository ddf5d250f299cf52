/** Names and ids: their form on the wire and on disk, and how to make new ones. */
import { NAME_LENGTH_MAX } from './limits.ts'
import { matching } from './shape.ts'

/** A peer: the text form of its libp2p peer id (Ed25519). */
export type PeerId = string
/** A VM: `<site id>-<ULID>`, so that VMs created at disconnected sites never get the same id. */
export type VmId = string
/** An image: the hex of its manifest's Merkle root (SHA-256). */
export type ImageId = string
/** A chunk: the hex of the SHA-256 of its bytes. */
export type ChunkId = string
/** The id of a move, a job or a token. */
export type Ulid = string

export const peerId = matching(/^[1-9A-HJ-NP-Za-km-z]{16,64}$/, 'a peer id')
export const ulid = matching(/^[0-9A-HJKMNP-TV-Z]{26}$/, 'a ULID')
export const siteId = matching(/^[0-9a-z]{8}$/, 'a site id of 8 characters')
export const vmId = matching(/^[0-9a-z]{8}-[0-9A-HJKMNP-TV-Z]{26}$/, 'a VM id')
export const imageId = matching(/^[0-9a-f]{64}$/, 'an image id of 64 hex digits')
/** Names of peers, sites, VMs and images: a DNS label, so that they can be host names. */
export const name = matching(
  new RegExp(`^[a-z0-9]([a-z0-9-]{0,${NAME_LENGTH_MAX - 2}}[a-z0-9])?$`),
  `a name of 1..${NAME_LENGTH_MAX} characters a-z, 0-9 and -, not at its ends`,
)

const CROCKFORD = '0123456789ABCDEFGHJKMNPQRSTVWXYZ'

/** Returns a new ULID (github.com/ulid/spec): 48 bits of wall clock in ms, 80 random bits. */
export function newUlid(wallMs: number, dice: () => number): Ulid {
  let time = ''
  for (let rest = Math.floor(wallMs), i = 0; i < 10; i++, rest = Math.floor(rest / 32))
    time = CROCKFORD[rest % 32] + time
  let chance = ''
  for (let i = 0; i < 16; i++) chance += CROCKFORD[Math.floor(dice() * 32)]
  return time + chance
}

/** Returns a new site id of eight characters in base 36. A site never changes its id. */
export function newSiteId(dice: () => number): string {
  return Array.from({ length: 8 }, () => Math.floor(dice() * 36).toString(36)).join('')
}

/** Returns the id of the site that created the VM. */
export const siteIdOfVm = (vm: VmId): string => vm.slice(0, 8)
/** Returns the ULID that follows the site id in a VM's id. */
export const ulidOfVm = (vm: VmId): Ulid => vm.slice(9)
/** Returns a short form of an id for display, which commands accept in place of the id. */
export const short = (id: string): string => (id.length > 12 ? id.slice(-8) : id)
