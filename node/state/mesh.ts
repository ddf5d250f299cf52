/**
 * The replicated state of the mesh's group: admitted peers, sites, join tokens, and the home and newest move of each VM
 * that ever left the site in which it was created (design.md, section 3). Its commands are in mesh-commands/.
 */
import { codec } from '../../protocols/codec.ts'
import { limits } from './site-rights.ts'
import { formerSigners, givenUpFields, signers } from './signers.ts'
import { epoch, type Epoch, nextHome } from '../../protocols/epoch.ts'
import {
  FLEETS,
  MOVES_ACROSS_RECOVERIES,
  NETWORKS,
  OPERATORS,
  PAIRS,
  PLACEMENT,
  QUIET,
  REMOVERS,
  REPEATED_JOINS,
  SITE_RIGHTS,
  UNATTENDED,
  VIEWER_TOKENS,
} from '../../protocols/features.ts'
import { name, type PeerId, peerId, siteId, siteIdOfVm, ulid, type VmId, vmId } from '../../protocols/ids.ts'
import {
  DEPUTIES_MAX,
  OPERATORS_MAX,
  PEERS_MAX,
  REMOVED_MAX,
  RULES_MAX,
  SHELF_TOKENS_MAX,
  SITES_MAX,
  SPEC_BYTES_MAX,
  STATE_BYTES_MAX,
  TIED_VMS_MAX,
  TOKENS_MAX,
  VIEWER_TOKENS_MAX,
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
  text,
} from '../../protocols/shape.ts'
import { origin } from '../../protocols/points.ts'
import { withVmRecord } from '../../protocols/vm-record.ts'
import { budgetReport } from './budgets.ts'
import { generations } from './generations.ts'
import { admittedOf, sitesByName } from './mesh-index.ts'
import { queue } from './queue.ts'
import { named } from './move-offers.ts'
import { generation, recovery } from './recovery.ts'
import { disks, tieTerms, wanted } from './vm-spec.ts'
import { featureLevel } from './sleep.ts'
import { networks } from './networks.ts'
import { meshFleets } from './mesh-fleets.ts'
import { projects } from './projects.ts'
import { rights } from './rights.ts'
import { spares } from './spares.ts'

export const addresses = list(text(256), 16)
export const metered = since(QUIET, optional(boolean))
export const budget = since(QUIET, optional(budgetReport))
/** Of a peer that is going to sleep, or is asleep. `level`: the feature level that it knows. */
export const sleep = since(PLACEMENT, optional(record({ isAsleep: boolean, level: featureLevel })))
export const wallMs = integer(0, 2 ** 48)
export const secretHash = matching(/^[0-9a-f]{64}$/, 'a SHA-256 in hex')

/** What identifies a move, from its intent on. */
export const moveFields = {
  m: ulid,
  vm: vmId,
  name,
  from: siteId,
  to: siteId,
  source: peerId,
  host: peerId,
  /** The source's epoch; `takenEpoch` is the destination's. */
  epoch,
  wanted,
}

/** `atMs`: when it was asked, by the agreed clock of that home's group. */
export const pendingPower = { wanted, kill: boolean, atMs: integer(0, 2 ** 52) }

/** Of a VM that was taken from a lost site: what its disks are made from, its name there, when that was, and how much it lacks. */
export const recovered = record({ origin, was: name, atMs: wallMs, lostMs: wallMs })

const moveShape = record(
  withVmRecord({
    ...moveFields,
    /** Empty after a cancel, because no host will start the VM from it. */
    spec: text(SPEC_BYTES_MAX, 0),
    state: oneOf('intended', 'taken', 'cancelled'),
    why: text(300, 0),
    disks,
    /** The mesh group's generation at the intent; after a take, the one at the take. */
    generation: optional(generation),
    named,
    /** Asked at an earlier home, which the VM left by move m. */
    wish: since(MOVES_ACROSS_RECOVERIES, optional(record({ m: ulid, ...pendingPower }))),
    recovered: since(PAIRS, optional(recovered)),
  }),
)
export type MeshMove = Of<typeof moveShape>

/** The operator at another machine that has asked the issuer for a token. */
const sponsor = since(SITE_RIGHTS, optional(peerId))
/** When an operator's rights end. */
export const endsMs = since(SITE_RIGHTS, optional(wallMs))
/** The peer that has admitted in place of a token's issuer. */
export const deputy = since(UNATTENDED, optional(peerId))
export const tokenTerms = {
  sponsor,
  /** Whether the site that it founds is limited; absent: as `newSites`. */
  limited: since(SITE_RIGHTS, optional(boolean)),
  /** Of the operator that it admits. */
  endsMs,
  /** Other peers that admit with it, so that it outlasts its issuer. */
  deputies: since(UNATTENDED, optional(list(peerId, DEPUTIES_MAX))),
}

/** `expiresMs` 0: never. */
export const viewerTokenFields = { id: ulid, name, secretHash, expiresMs: wallMs, issuer: peerId, sponsor }
const viewerToken = record({ ...viewerTokenFields, isRevoked: optional(boolean) })
export type ViewerToken = Of<typeof viewerToken>

const operator = record({ id: peerId, name, sinceMs: wallMs, issuer: peerId, rights, sponsor, endsMs })

export const tiedFields = {
  name,
  ties: list(record({ kind: oneOf('apart', 'together'), ...tieTerms }), 2 * RULES_MAX),
}

const stateShape = record({
  mesh: text(26, 0),
  /** The first voters of the mesh's group, and of its first site's: the groups' first configuration. */
  founder: text(64, 0),
  others: optional(list(peerId, VOTERS_MAX - 1)),
  peers: dictionary(
    record({
      id: peerId,
      name,
      site: siteId,
      addresses,
      draining: optional(boolean),
      metered,
      budget,
      sleep,
      signers,
      formerSigners,
      admitted: since(SITE_RIGHTS, optional(record({ by: peerId, atMs: wallMs, deputy }))),
      /** It has replaced a host, on the order of this site. */
      spareFrom: since(UNATTENDED, optional(siteId)),
    }),
    PEERS_MAX,
  ),
  /** The newest removals. A removed host keeps the VMs that it holds (design.md, section 3). */
  removed: optional(
    dictionary(
      record({
        id: peerId,
        name,
        site: siteId,
        atMs: wallMs,
        orphans: integer(0, 2 ** 20),
        by: since(REMOVERS, optional(peerId)),
        /** A spare has its place, so it may run no guest. */
        isReplaced: since(UNATTENDED, optional(boolean)),
      }),
      REMOVED_MAX,
    ),
  ),
  sites: dictionary(
    record({
      id: siteId,
      name,
      founder: peerId,
      overdrawsUntilMs: since(QUIET, optional(wallMs)),
      givenUp: since(FLEETS, optional(record(givenUpFields))),
      limits,
    }),
    SITES_MAX,
  ),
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
      rights,
      ...tokenTerms,
    }),
    TOKENS_MAX + SHELF_TOKENS_MAX,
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
  viewerTokens: since(VIEWER_TOKENS, optional(dictionary(viewerToken, VIEWER_TOKENS_MAX))),
  operators: since(OPERATORS, optional(dictionary(operator, OPERATORS_MAX))),
  /** The VMs that are `apart` or `together` by site, with those rules. */
  tied: since(PLACEMENT, optional(dictionary(record(tiedFields), TIED_VMS_MAX))),
  projects: since(FLEETS, optional(projects)),
  queue: since(FLEETS, optional(queue)),
  networks: since(NETWORKS, optional(networks)),
  fleets: since(FLEETS, optional(meshFleets)),
  /** Of a site that joins with a plain token. */
  newSites: limits,
  spares: since(UNATTENDED, optional(spares)),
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

type ById<T> = Readonly<Record<string, T>>

export const including = <T extends { readonly id: string }>(all: ById<T>, one: T): ById<T> => ({
  ...all,
  [one.id]: one,
})

export function without<T>(all: ById<T>, id: string): ById<T> {
  const { [id]: _, ...rest } = all
  return rest
}

/** After entries were lost, in one of which any of them may have been used. */
export function revokeOpenTokens({ tokens }: MeshState): void {
  for (const token of Object.values(tokens)) if (token.state === 'open') token.state = 'revoked'
}

/** By the clock of the peer that asks. */
export const hasEnded = ({ expiresMs, isRevoked = false }: ViewerToken, nowMs: number): boolean =>
  isRevoked || (expiresMs > 0 && expiresMs <= nowMs)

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

/** The id of the site whose group that is. */
export const siteOfGroup = (mesh: Pick<MeshState, 'sites'>, group: string): string | undefined =>
  siteNamed(mesh, group.slice('site/'.length))?.id

export const peersOfSite = ({ peers }: Pick<MeshState, 'peers'>, site: string): PeerId[] =>
  admittedOf(peers, site)
    .map(({ peer }) => peer)
    .toSorted()
