/**
 * The replicated state of the mesh's group: admitted peers, sites, join tokens, and the home and newest move of each VM
 * that ever left the site in which it was created (DESIGN section 3). mesh-machine.ts carries out the commands.
 *
 * A move m of one VM:   (none) ─move-intend─▶ intended ─move-take─▶ taken
 *                                                └────move-cancel──▶ cancelled
 * Take and cancel compare (vm, m, generation): the first one wins, and no timeout replaces either (move-offers.ts).
 */
import { codec } from '../../protocols/codec.ts'
import { epoch, type Epoch, nextHome } from '../../protocols/epoch.ts'
import {
  ENDED_TOKENS,
  FORCED_CANCELS,
  MOVES_ACROSS_RECOVERIES,
  OPERATORS,
  REPEATED_JOINS,
  REMOVED_TOKENS,
  REMOVERS,
  SITE_GENERATIONS,
  SITE_REMOVALS,
  STOPS_WHILE_WAITING,
  USER_DATA,
  VIEWER_TOKENS,
} from '../../protocols/features.ts'
import { name, type PeerId, peerId, siteId, siteIdOfVm, ulid, type VmId, vmId } from '../../protocols/ids.ts'
import {
  COMMAND_BYTES_MAX,
  PEERS_MAX,
  REMOVED_MAX,
  SITES_MAX,
  SPEC_BYTES_MAX,
  STATE_BYTES_MAX,
  TOKENS_MAX,
  VOTERS_MAX,
} from '../../protocols/limits.ts'
import {
  boolean,
  dictionary,
  integer,
  list,
  matching,
  type Of,
  oneOf,
  optional,
  record,
  since,
  tagged,
  text,
} from '../../protocols/shape.ts'
import { generations, siteGeneration } from './generations.ts'
import { admittedOf, sitesByName } from './mesh-index.ts'
import { named, offered } from './move-offers.ts'
import { operatorAdmit, operatorRemove, operators } from './operators.ts'
import { begun, generation, recovery } from './recovery.ts'
import { disks, specText } from './vm-spec.ts'
import { viewerTokenCreate, viewerTokenRevoke, viewerTokens } from './viewer-tokens.ts'

const addresses = list(text(256), 16)
const wallMs = integer(0, 2 ** 48)
const secretHash = matching(/^[0-9a-f]{64}$/, 'a SHA-256 in hex')

/** What identifies a move, from its intent on. */
const hand = {
  m: ulid,
  vm: vmId,
  name,
  from: siteId,
  to: siteId,
  source: peerId,
  host: peerId,
  /** The source's epoch; `takenEpoch` is the destination's. */
  epoch,
  wanted: oneOf('running', 'stopped'),
}

/** `atMs`: when it was asked, by the agreed clock of that home's group. */
const wish = { wanted: oneOf('running', 'stopped'), kill: boolean, atMs: integer(0, 2 ** 52) }

const commandShape = tagged({
  /**
   * The first entry of every mesh. `others` found it together with `peer`, in the same site; all are first voters of
   * both groups.
   */
  found: record({
    mesh: ulid,
    peer: peerId,
    peerName: name,
    site: siteId,
    siteName: name,
    addresses,
    others: optional(list(record({ peer: peerId, peerName: name, addresses }), VOTERS_MAX - 1)),
  }),
  /** `issuer` accepts joining peers while the token is open. */
  'token-create': record({
    id: ulid,
    secretHash,
    siteName: text(63, 0),
    expiresMs: wallMs,
    nowMs: wallMs,
    issuer: peerId,
    /** When there are TOKENS_MAX, ended tokens are deleted to make room. */
    makesRoom: since(ENDED_TOKENS, optional(boolean)),
    /** It admits an operator, and no peer. */
    operator: since(OPERATORS, optional(boolean)),
  }),
  'token-revoke': record({ id: ulid }),
  /** `newSite` is the id of the site if `siteName` is a new one. */
  admit: record({
    tokenId: ulid,
    secretHash,
    nowMs: wallMs,
    peer: peerId,
    peerName: name,
    siteName: name,
    newSite: siteId,
    addresses,
    /** The token of an earlier admission of this peer, whose answer it never got. */
    repeats: since(REPEATED_JOINS, optional(ulid)),
  }),
  'peer-update': record({ peer: peerId, addresses }),
  /** A draining peer gets no votes and no VMs, and its votes go to other peers. */
  'peer-drain': record({ peer: peerId, draining: boolean }),
  /**
   * Ends the admission, but no grant. `orphans`: the number of VMs on the peer; `by`: the peer at which the operator
   * asked.
   */
  'peer-remove': record({
    peer: peerId,
    nowMs: wallMs,
    orphans: integer(0, 2 ** 20),
    by: since(REMOVERS, optional(peerId)),
    /** Also revokes the open tokens that the peer issued. */
    revokes: since(REMOVED_TOKENS, optional(boolean)),
    /** Refused while a VM is moving to the peer. */
    idle: since(MOVES_ACROSS_RECOVERIES, optional(boolean)),
  }),
  /** `force`: also while removed peers of the site hold VMs, which are given up. */
  'site-remove': since(SITE_REMOVALS, record({ site: siteId, force: optional(boolean) })),
  'move-intend': record({
    ...hand,
    spec: specText,
    named,
  }),
  'move-take': record({
    m: ulid,
    vm: vmId,
    host: peerId,
    disks,
    offered,
    /** Replaces that of the intent: the VM was started or stopped while its move waited. */
    wanted: since(STOPS_WHILE_WAITING, optional(hand.wanted)),
  }),
  /** `epoch`: that of the intent, so that cancelling a move that is unknown or long over has an answer, too. */
  'move-cancel': record({
    m: ulid,
    vm: vmId,
    epoch,
    why: text(300),
    ...begun,
    /**
     * An operator declares that a destination which has not presented its grants is gone for good: DESIGN section 3,
     * (d).
     */
    force: since(FORCED_CANCELS, optional(boolean)),
    /** The destination as the source knows it, because the log may have lost the intent. */
    host: since(MOVES_ACROSS_RECOVERIES, optional(peerId)),
  }),
  /**
   * The wanted state, asked at a home that was cancelling move m when m had been taken already; for the VM's present
   * home.
   */
  'move-wish': since(MOVES_ACROSS_RECOVERIES, record({ m: ulid, vm: vmId, ...wish })),
  /** The VM's home has deleted it under this epoch: the newest move is deleted, the home stays. */
  'vm-deleted': record({ vm: vmId, epoch }),
  /** The host that took the VM keeps its user data, so the newest move drops it (node/vm/withheld-user-data.ts). */
  'vm-withhold': since(USER_DATA, record({ vm: vmId })),
  /** After a recovery: a grant that a host holds and this log may have lost (recovery.ts). */
  'present-grant': record({ peer: peerId, generation, vm: vmId, epoch, disks }),
  presented: record({ peer: peerId, generation }),
  /** A site's group was recovered (generations.ts). STALE: another generation is registered, and this one gives way. */
  'site-generation': since(SITE_GENERATIONS, siteGeneration),
  'viewer-token-create': since(VIEWER_TOKENS, viewerTokenCreate),
  'viewer-token-revoke': since(VIEWER_TOKENS, viewerTokenRevoke),
  'operator-admit': since(OPERATORS, operatorAdmit),
  'operator-remove': since(OPERATORS, operatorRemove),
})

export type MeshCommand = Of<typeof commandShape>
export const meshCommand = codec('mesh command', commandShape, COMMAND_BYTES_MAX)

const moveShape = record({
  ...hand,
  /** Empty after a cancel, because no host will start the VM from it. */
  spec: text(SPEC_BYTES_MAX, 0),
  state: oneOf('intended', 'taken', 'cancelled'),
  why: text(300, 0),
  disks,
  /** The mesh group's generation at the intent; after a take, the one at the take. */
  generation: optional(generation),
  named,
  /** Asked at an earlier home, which the VM left by move m. */
  wish: since(MOVES_ACROSS_RECOVERIES, optional(record({ m: ulid, ...wish }))),
})
export type MeshMove = Of<typeof moveShape>

const stateShape = record({
  mesh: text(26, 0),
  /** The first voters of the mesh's group, and of its first site's: the groups' first configuration. */
  founder: text(64, 0),
  others: optional(list(peerId, VOTERS_MAX - 1)),
  peers: dictionary(
    record({ id: peerId, name, site: siteId, addresses, draining: optional(boolean) }),
    PEERS_MAX,
  ),
  /** The newest removals. A removed host keeps the VMs that it holds (DESIGN section 3). */
  removed: optional(
    dictionary(
      record({
        id: peerId,
        name,
        site: siteId,
        atMs: wallMs,
        orphans: integer(0, 2 ** 20),
        by: since(REMOVERS, optional(peerId)),
      }),
      REMOVED_MAX,
    ),
  ),
  sites: dictionary(record({ id: siteId, name, founder: peerId }), SITES_MAX),
  tokens: dictionary(
    record({
      id: ulid,
      secretHash,
      siteName: text(63, 0),
      expiresMs: wallMs,
      issuer: peerId,
      state: oneOf('open', 'used', 'revoked'),
      usedBy: text(64, 0),
      /** The peer that used it was the only one of its site, so the others wait for it to found the site's group. */
      founds: since(REPEATED_JOINS, optional(boolean)),
      operator: since(OPERATORS, optional(boolean)),
    }),
    TOKENS_MAX,
  ),
  /** Homes that differ from a VM's first one: the site that created it, at E 1. */
  homes: dictionary(
    record({
      site: siteId,
      epoch,
      /** Given by force: above any epoch that a host which is declared gone may hold (`vm-raise` of the site). */
      unsafe: optional(boolean),
    }),
    2 ** 20,
  ),
  /** The newest move of each VM. */
  moves: dictionary(moveShape, 2 ** 20),
  recovery,
  generations,
  viewerTokens: since(VIEWER_TOKENS, viewerTokens),
  operators: since(OPERATORS, operators),
})

type Fields = Of<typeof stateShape>
type Unchanging<Records extends Record<string, object>> = Readonly<Record<string, Readonly<Records[string]>>>

/**
 * Plain data, with dictionaries by id. Only `applyMesh` changes it. `peers` and `sites` are replaced and never changed in place, so what is
 * derived from them holds as long as they are the same objects (mesh-index.ts).
 */
export type MeshState = Omit<Fields, 'peers' | 'sites'> & {
  peers: Unchanging<Fields['peers']>
  sites: Unchanging<Fields['sites']>
}
export const meshState = codec<MeshState>('mesh state', stateShape, STATE_BYTES_MAX)

export const emptyMesh = (): MeshState => ({
  mesh: '',
  founder: '',
  peers: {},
  sites: {},
  tokens: {},
  homes: {},
  moves: {},
})

/** The epoch under which the destination of a move runs the VM. */
export const takenEpoch = (move: Pick<MeshMove, 'epoch' | 'generation'>): Epoch =>
  nextHome(move.epoch, move.generation)

/** The home of a VM. Without a record that is the site that created it, at E 1. */
export function homeOf(state: MeshState, vm: VmId): { site: string; epoch: Epoch } {
  return state.homes[vm] ?? { site: siteIdOfVm(vm), epoch: [0, 1, 0, 0] }
}

/** Why a host takes no more VMs; empty when it takes them. */
export function refusesVms({ peers }: MeshState, host: PeerId): string {
  const peer = peers[host]
  if (peer === undefined) return 'is no peer of the mesh any more'
  return peer.draining === true ? 'is draining' : ''
}

export const isRemoved = ({ peers, removed }: MeshState, peer: PeerId): boolean =>
  peers[peer] === undefined && removed?.[peer] !== undefined

export const siteNamed = (
  { sites }: Pick<MeshState, 'sites'>,
  siteName: string,
): MeshState['sites'][string] | undefined => sitesByName(sites).get(siteName)

export const peersOfSite = ({ peers }: Pick<MeshState, 'peers'>, site: string): PeerId[] =>
  admittedOf(peers, site)
    .map(({ peer }) => peer)
    .toSorted()
