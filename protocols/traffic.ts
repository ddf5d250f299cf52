/**
 * What bytes between sites are for, and the port that counts them. Bytes are IP bytes, sent and received together, as a carrier bills
 * them. Each byte has exactly one purpose, so the purposes add up to the whole.
 */
import type { PeerId } from './ids.ts'

type Row = {
  readonly label: string
  /** How the ids of its protocols begin. */
  readonly protocols: readonly string[]
}

const godwit = (...names: string[]): string[] => names.map((name) => `/godwit/${name}/`)

/** Keys are never renamed, and rows are added at the end only: records and samples list their counts in this order. */
export const PURPOSE_ROWS = {
  membership: { label: 'membership', protocols: godwit('swim', 'compare', 'cards', 'removal') },
  digests: { label: 'digests', protocols: ['/meshsub/', '/floodsub/'] },
  raft: { label: 'Raft', protocols: godwit('raft', 'follow', 'propose', 'roles', 'copies') },
  pings: { label: 'pings', protocols: [...godwit('delay', 'pulse'), '/ipfs/ping/1.0.0'] },
  dht: { label: 'DHT', protocols: godwit('kad') },
  journal: { label: 'journal', protocols: godwit('journal') },
  // Replicas, and the disks of a move, travel as images do: see `countAs` of a channel.
  replicas: { label: 'replicas', protocols: [] },
  moves: { label: 'moves', protocols: godwit('move', 'passage', 'cost', 'speed') },
  images: { label: 'images', protocols: godwit('swarm', 'holdings') },
  commands: { label: 'commands', protocols: godwit('ask', 'guest') },
  relaying: { label: 'relaying', protocols: ['/libp2p/circuit/'] },
  // Also handshakes, and every protocol without a row.
  connections: { label: 'connections', protocols: godwit('join', 'reach', 'bulk') },
  // Also the UDP of WireGuard, which does not pass through the peer.
  networks: { label: 'networks', protocols: godwit('tunnel', 'packets') },
} as const satisfies Readonly<Record<string, Row>>

export type Purpose = keyof typeof PURPOSE_ROWS
export const PURPOSES = Object.keys(PURPOSE_ROWS) as readonly Purpose[]
/** In a record or a sample: room for those of later versions. */
export const PURPOSES_MAX = 32
export type ByPurpose = Record<Purpose, number>

/** Port: counts what this peer exchanges with peers of other sites. */
export type Meter = {
  /** The bytes since the last call, without those of connections to peers for which `isOwnSite` holds. */
  take(isOwnSite: (peer: PeerId) => boolean): ByPurpose
}

const known = new Map<string, Purpose>()

/** `protocol` is one that this peer serves or speaks, so there are few of them. */
export function purposeOf(protocol: string): Purpose {
  let purpose = known.get(protocol)
  if (purpose === undefined) {
    const has = (each: Purpose): boolean => PURPOSE_ROWS[each].protocols.some((id) => protocol.startsWith(id))
    purpose = PURPOSES.find(has) ?? 'connections'
    known.set(protocol, purpose)
  }
  return purpose
}

export function byPurpose(bytesOf: (purpose: Purpose, at: number) => number = () => 0): ByPurpose {
  return Object.fromEntries(PURPOSES.map((purpose, at) => [purpose, bytesOf(purpose, at)])) as ByPurpose
}

export const totalOf = (bytes: Readonly<ByPurpose>): number =>
  PURPOSES.reduce((sum, purpose) => sum + bytes[purpose], 0)
