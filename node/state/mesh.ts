/**
 * The replicated state of the mesh's group: admitted peers, sites, join tokens, and the home and newest move of each VM
 * that ever left the site in which it was created (design.md, section 3). Its commands are in mesh-commands/.
 */
import { codec } from '../../protocols/codec.ts'
import { limits } from './access/site-rights.ts'
import { formerSigners, givenUpFields, signers } from './access/signers.ts'
import { compareHomes, epoch, type Epoch, nextHome } from '../../protocols/epoch.ts'
import {
  FLEETS,
  IMAGE_COPIES,
  MOVES_ACROSS_RECOVERIES,
  NETWORKS,
  OPERATORS,
  PAIRS,
  PLACEMENT,
  QUIET,
  REMOVERS,
  REPEATED_JOINS,
  SAFE_DEFAULTS,
  SITE_FAILOVER,
  SITE_RIGHTS,
  UNATTENDED,
  VIEWER_TOKENS,
  PROTECTED_SITES,
  WAYS_BACK,
} from '../../protocols/features.ts'
import { name, type PeerId, peerId, siteId, siteIdOfVm, ulid, type VmId, vmId } from '../../protocols/ids.ts'
import {
  BARRED_VMS_MAX,
  DEPARTED_MAX,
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
import { ARMING } from '../../protocols/pairs.ts'
import { meshArming } from '../../protocols/site-leases.ts'
import { origin } from '../../protocols/points.ts'
import { withVmRecord } from '../../protocols/vm-record.ts'
import { budgetReport } from './budgets.ts'
import { estates, leftBehind } from './estate-records.ts'
import { departure, formerHome } from './former-homes.ts'
import { generations } from './generations.ts'
import { admittedOf, sitesByName } from './mesh-index.ts'
import { queue } from './queue.ts'
import { named } from './move-offers.ts'
import { generation, recovery } from './recovery.ts'
import { disks, tieTerms, wanted } from './vm-spec.ts'
import { featureLevel } from './sleep.ts'
import { networks } from './networks.ts'
import { meshFleets } from './fleets/mesh-fleets.ts'
import { meshPins } from './mesh-pins.ts'
import { projects } from './access/projects.ts'
import { recoveryKey, successor } from './access/recovery-key.ts'
import { rights } from './access/rights.ts'
import { escrow } from './site-setup.ts'
import { dropped, spareFields, spares } from './spares.ts'

export const addresses = list(text(256), 16)
export const metered = since(QUIET, optional(boolean))
export const budget = since(QUIET, optional(budgetReport))
/**
 * The field that marks a peer that is asleep or going to sleep. `level` is the highest feature level that the peer
 * supports.
 */
export const sleep = since(PLACEMENT, optional(record({ isAsleep: boolean, level: featureLevel })))
export const wallMs = integer(0, 2 ** 48)
export const secretHash = matching(/^[0-9a-f]{64}$/, 'a SHA-256 in hex')

/** The fields that identify a move, from the first log entry that announces it onwards. */
export const moveFields = {
  m: ulid,
  vm: vmId,
  name,
  from: siteId,
  to: siteId,
  source: peerId,
  host: peerId,
  /** The VM's epoch at the source. `takenEpoch` computes its epoch at the destination. */
  epoch,
  wanted,
  /** What `formerHomes` gets when the destination takes the VM. */
  departure: since(WAYS_BACK, optional(departure)),
}

/**
 * A requested power state that follows a VM to its new home. `atMs` is the time of the request, by most peers' clocks.
 * Below level OWNED_FACTS it comes from the replicated clock of the site that received the request.
 */
export const pendingPower = { wanted, kill: boolean, atMs: integer(0, 2 ** 52) }

/**
 * The details of a VM that was taken from a lost site: the origin of its disks, its former name, the time of the
 * recovery, and the period whose writes are lost. `lease` is set if the VM was taken automatically after that lease.
 */
export const recovered = record({
  origin,
  was: name,
  atMs: wallMs,
  lostMs: wallMs,
  lease: since(SITE_FAILOVER, optional(record(ARMING))),
})

const moveShape = record(
  withVmRecord({
    ...moveFields,
    /** The VM's spec. It is emptied when the move is cancelled, because no host will then start the VM from it. */
    spec: text(SPEC_BYTES_MAX, 0),
    state: oneOf('intended', 'taken', 'cancelled'),
    why: text(300, 0),
    disks,
    /**
     * The generation of the mesh's group at the move's `move-intend` or, once the move is completed, at its
     * `move-take`.
     */
    generation: optional(generation),
    named,
    /** A power state that was requested at a site that the VM has left by move `m`. */
    wish: since(MOVES_ACROSS_RECOVERIES, optional(record({ m: ulid, ...pendingPower }))),
    recovered: since(PAIRS, optional(recovered)),
  }),
)
export type MeshMove = Of<typeof moveShape>

/** The remote operator who has asked the issuing peer for a token. */
const sponsor = since(SITE_RIGHTS, optional(peerId))
/** The time at which an operator's rights end. */
export const endsMs = since(SITE_RIGHTS, optional(wallMs))
/** The peer that has performed an admission in place of the token's issuer. */
export const deputy = since(UNATTENDED, optional(peerId))
/** The issuer of the token with which a peer was admitted, if an operator has asked for that token. */
const issuer = since(WAYS_BACK, optional(peerId))
/** The labels that a host had when it was removed by force. They are kept for its spare. */
export const formerLabels = since(WAYS_BACK, optional(spareFields.labels))
export const tokenTerms = {
  sponsor,
  /** Whether a site that is founded with the token is limited. If absent, `foundsLimited` decides. */
  limited: since(SITE_RIGHTS, optional(boolean)),
  /** The time at which the rights expire for the operator that the token admits. */
  endsMs,
  /** Other peers that accept the token, so that it still works when its issuer is gone. */
  deputies: since(UNATTENDED, optional(list(peerId, DEPUTIES_MAX))),
}

/** The fields of a viewer token. An `expiresMs` of 0 means that the token never expires. */
export const viewerTokenFields = { id: ulid, name, secretHash, expiresMs: wallMs, issuer: peerId, sponsor }
const viewerToken = record({ ...viewerTokenFields, isRevoked: optional(boolean) })
export type ViewerToken = Of<typeof viewerToken>

const operator = record({ id: peerId, name, sinceMs: wallMs, issuer: peerId, rights, sponsor, endsMs })

export const tiedFields = {
  name,
  ties: list(record({ kind: oneOf('apart', 'together'), ...tieTerms }), 2 * RULES_MAX),
}

/** The key `barred` of a spec, whose 160 characters may each take two code units. */
export const barText = text(320)

const stateShape = record({
  mesh: text(26, 0),
  /**
   * The mesh's first peer. With `others`, it forms the first Raft configuration of the mesh's group and of the first
   * site's group.
   */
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
      admitted: since(SITE_RIGHTS, optional(record({ by: peerId, atMs: wallMs, deputy, issuer }))),
      /** For a spare that has replaced a host, the site that ordered the replacement. */
      spareFrom: since(UNATTENDED, optional(siteId)),
    }),
    PEERS_MAX,
  ),
  /** The most recently removed peers. A removed host keeps the VMs that it holds (design.md, section 3). */
  removed: optional(
    dictionary(
      record({
        id: peerId,
        name,
        site: siteId,
        atMs: wallMs,
        orphans: integer(0, 2 ** 20),
        by: since(REMOVERS, optional(peerId)),
        /** Whether a spare has replaced the removed host, which may then run no guest. */
        isReplaced: since(UNATTENDED, optional(boolean)),
        isStolen: since(WAYS_BACK, optional(boolean)),
        /** The name of the host's site, once that was removed with the host's VMs. */
        lostSite: since(PROTECTED_SITES, optional(name)),
        labels: formerLabels,
        dropped,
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
      escrow: since(PROTECTED_SITES, optional(escrow)),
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
      /**
       * Whether the peer that used the token was the only peer of its site. Later peers wait for that peer to found the
       * site's group.
       */
      founds: since(REPEATED_JOINS, optional(boolean)),
      operator: since(OPERATORS, optional(boolean)),
      rights,
      ...tokenTerms,
    }),
    TOKENS_MAX + SHELF_TOKENS_MAX,
  ),
  /**
   * The home of each VM (the site that it belongs to), where it differs from the default. The default is the site that
   * created the VM, with 1 as the ownership epoch's `E`, which rises when the home changes.
   */
  homes: dictionary(
    record({
      site: siteId,
      epoch,
      /**
       * Whether the epoch was given by force, above any epoch that a host which is declared gone may hold (see the
       * site's `vm-raise`). It is also set after an automatic takeover, of which the old home has not heard either.
       */
      unsafe: optional(boolean),
      /** Whether the home has purged the VM, so that the hosts of its former homes delete what they have kept of it. */
      isPurged: since(PROTECTED_SITES, optional(boolean)),
    }),
    2 ** 20,
  ),
  /** The newest move of each VM. */
  moves: dictionary(moveShape, 2 ** 20),
  formerHomes: since(WAYS_BACK, optional(dictionary(formerHome, 2 ** 20))),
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
  /** The limits of new sites, if the mesh limits them all. A token must then name the existing site that it is for. */
  newSites: limits,
  spares: since(UNATTENDED, optional(spares)),
  recoveryKey,
  successor,
  /** The admissions of peers and operators that have left (sponsors.ts). */
  departed: since(WAYS_BACK, optional(list(record({ id: peerId, by: peerId, atMs: wallMs }), DEPARTED_MAX))),
  /** The limits of a new site that is limited, while `newSites` is absent. */
  newLimitedSites: since(WAYS_BACK, limits),
  pins: since(IMAGE_COPIES, optional(meshPins)),
  /** The newest arming of each VM that has had `failover: site`. Read it with site-leases.ts. */
  armings: since(SITE_FAILOVER, optional(dictionary(meshArming, 2 ** 20))),
  /** Why each barred VM may not start, also after its deletion (bars.ts). */
  bars: since(SAFE_DEFAULTS, optional(dictionary(barText, BARRED_VMS_MAX))),
  estates: since(PROTECTED_SITES, optional(estates)),
  leftBehind: since(PROTECTED_SITES, optional(leftBehind)),
})

type Fields = Of<typeof stateShape>
type Unchanging<Records extends Record<string, object>> = Readonly<Record<string, Readonly<Records[string]>>>

/**
 * The mesh's state as plain data, with dictionaries by id. Only `applyMesh` changes it. `peers` and `sites` are
 * replaced and never changed in place, so indexes of them stay valid as long as they are the same objects
 * (mesh-index.ts).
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

/**
 * Revokes all open tokens. This is needed after log entries were lost, because a lost entry may have used any of the
 * tokens.
 */
export function revokeOpenTokens({ tokens }: MeshState): void {
  for (const token of Object.values(tokens)) if (token.state === 'open') token.state = 'revoked'
}

/** Whether a viewer token is revoked, or has expired by the calling peer's clock. */
export const hasEnded = ({ expiresMs, isRevoked = false }: ViewerToken, nowMs: number): boolean =>
  isRevoked || (expiresMs > 0 && expiresMs <= nowMs)

/** Returns the epoch under which the destination of a move runs the VM. */
export const takenEpoch = (move: Pick<MeshMove, 'epoch' | 'generation'>): Epoch =>
  nextHome(move.epoch, move.generation)

/** Returns whether a VM's newest move is a recovery from its lost site, which has overtaken a move under the epoch `since`. */
export const isRecoveredSince = (move: MeshMove, since: Epoch): boolean =>
  move.recovered !== undefined && compareHomes(takenEpoch(move), since) > 0

/** Returns a VM's home. Without a record, that is the site that created the VM, with 1 as the epoch's `E`. */
export function homeOf(state: MeshState, vm: VmId): { site: string; epoch: Epoch } {
  return state.homes[vm] ?? { site: siteIdOfVm(vm), epoch: [0, 1, 0, 0] }
}

/** Returns why a host takes no more VMs, or an empty string if it takes them. */
export function refusesVms({ peers }: MeshState, host: PeerId): string {
  const peer = peers[host]
  if (peer === undefined) return 'is no peer of the mesh any more'
  return peer.draining === true ? 'is draining' : ''
}

export const isRemoved = ({ peers, removed }: MeshState, peer: PeerId): boolean =>
  peers[peer] === undefined && removed?.[peer] !== undefined

/** Returns the record of a host that a spare can replace: a peer, or a removed host that has no spare and still has its site. */
export function replaceable({ peers, removed, sites }: MeshState, host: PeerId, level: number) {
  const former = level >= WAYS_BACK ? removed?.[host] : undefined
  const isOpen = former !== undefined && former.isReplaced !== true && sites[former.site] !== undefined
  return peers[host] ?? (isOpen ? former : undefined)
}

export const siteNamed = (
  { sites }: Pick<MeshState, 'sites'>,
  siteName: string,
): MeshState['sites'][string] | undefined => sitesByName(sites).get(siteName)

/** Returns the id of the site that has the Raft group of this name. */
export const siteOfGroup = (mesh: Pick<MeshState, 'sites'>, group: string): string | undefined =>
  siteNamed(mesh, group.slice('site/'.length))?.id

export const peersOfSite = ({ peers }: Pick<MeshState, 'peers'>, site: string): PeerId[] =>
  admittedOf(peers, site)
    .map(({ peer }) => peer)
    .toSorted()
