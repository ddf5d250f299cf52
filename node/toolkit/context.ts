/** What the handlers of operations share. Every other part of a peer gets only what it needs (node/compose.ts). */
import type { ImageId, PeerId, VmId } from '../../protocols/ids.ts'
import type { Failure } from '../../protocols/errors.ts'
import type { Agreement } from '../cluster/agreement/agreement.ts'
import type { BackupGenerations } from '../cluster/agreement/backup-generations.ts'
import type { VoterPlaces } from '../cluster/agreement/voter-selection.ts'
import type { SiteCopies } from '../cluster/agreement/site-copies.ts'
import type { NodeConfig } from '../base/config/node-config.ts'
import type { FolderBinding } from '../cluster/data-folder/binding.ts'
import type { UnconfirmedGrants } from '../cluster/data-folder/unconfirmed-grants.ts'
import type { Pull, Downloads } from '../features/images/store/downloads.ts'
import type { EventHistory } from '../base/events/event-history.ts'
import type { Publications } from '../features/images/store/publications.ts'
import type { Retention } from '../features/images/store/retention.ts'
import type { LoadHistory } from '../observation/history/history.ts'
import type { Moves } from '../features/moves/host/moves.ts'
import type { Budgets } from '../observation/budgets.ts'
import type { SiteLoad } from '../observation/history/site-load.ts'
import type { Advice } from '../state/policies.ts'
import type { Revisions } from '../features/fleets/revisions.ts'
import type { Observation } from '../observation/observation.ts'
import type { SiteTraffic } from '../observation/site-traffic.ts'
import type { Removal } from '../cluster/peers/removal.ts'
import type { Ports } from '../ports.ts'
import type { LogFollowers } from '../cluster/raft/log-followers.ts'
import type { Vms } from '../reconcile/vms.ts'
import type { Tunnels } from '../features/networks/tunnels/tunnels.ts'
import type { Routing } from '../features/networks/routing/routing.ts'
import type { Jobs } from './jobs/jobs.ts'
import type { Rpc } from '../rpc/rpc.ts'
import type { SharedAnswers } from './shared-answers.ts'
import type { Answer, CallOf, Params, RequestName } from '../rpc/operations.ts'
import type { VolumeKeeper } from '../features/volumes/host-volumes.ts'
import type { Points } from '../features/points/host/points.ts'
import type { Pairs } from '../features/failover/pairing/both-roles.ts'
import type { HealthWatcher } from '../features/vms/health/watcher.ts'
import type { HostSecrets } from '../reconcile/host-secrets.ts'
import type { Routine } from '../base/routine.ts'
import type { Loops } from './loops.ts'
import type { Bugs } from '../base/events/bugs.ts'

/** Commands that wait for a VM of this host to start or stop. A move of that VM is refused meanwhile. */
type PowerCommands = Map<VmId, { readonly command: string }>

/** What a peer held of an image when it was last asked. */
export type Holding = {
  readonly held: number
  readonly frameBytes: number
  readonly knows: boolean
  readonly atMs: number
}

/** What the leader of a site remembers between its plans (balance/). */
type Balance = {
  load?: SiteLoad | undefined
  /** While an older peer keeps it out of the site's log. */
  advice?: Advice | undefined
  /** Of the last run of the administrator's program; empty if there was none. */
  fault: string
  isReplaying?: boolean
}

/** What handlers use of signers/border.ts. */
type Border = {
  readonly isClosed: boolean
  disowns(peer: PeerId): boolean
  refusesOperator(id: PeerId, method: string, params: unknown): Failure | undefined
  present(signed: Params<'signature.present'>): Failure | undefined
}

export type Context = {
  readonly config: NodeConfig
  readonly ports: Ports
  readonly binding: FolderBinding
  readonly unconfirmedGrants: UnconfirmedGrants
  readonly agreement: Agreement
  readonly following: LogFollowers
  readonly copies: SiteCopies
  readonly rpc: Rpc
  readonly border: Border
  readonly vms: Vms
  readonly secrets: HostSecrets
  readonly moves: Moves
  readonly points: Points
  readonly volumes: VolumeKeeper
  readonly pairs: Pairs
  readonly health: HealthWatcher
  readonly routing: Routing
  readonly jobs: Jobs
  readonly loops: Pick<Loops<never>, 'failures' | 'update'>
  /** What features remember on this peer (`memory` in feature.ts). */
  readonly memories: Map<unknown, unknown>
  readonly bugs: Bugs
  readonly history: EventHistory
  readonly observation: Observation
  readonly traffic: SiteTraffic
  readonly budgets: Budgets
  readonly tunnels: Tunnels
  readonly loadHistory: LoadHistory
  readonly balance: Balance
  readonly shared: SharedAnswers
  readonly retention: Retention
  readonly revisions: Revisions
  /** Fetches images from peers that hold their chunks. */
  readonly pull: Pull
  /** Fetches one image from peers that are named. */
  readonly download: Downloads['download']
  readonly speeds: Downloads['speeds']
  /** `done` when new images have their block lists, or that takes too long. */
  readonly whenIndexed: (done: () => void) => void
  readonly publications: Publications
  readonly removal: Removal
  readonly succession: BackupGenerations
  /** At the leader of the mesh's group: where its voters are. */
  readonly meshVoters: () => VoterPlaces
  readonly powerCommands: PowerCommands
  /** By image; the one that was asked about longest ago comes first. */
  readonly knownAvailability: Map<ImageId, Map<PeerId, Holding>>
  readonly startedMs: number
  readonly isReady: () => boolean
}

/** A handler returns its answer, or a routine that does. A GodwitError that either throws is the answer, too. */
export type Handlers = {
  readonly [M in RequestName]?: (context: Context, call: CallOf<M>) => Answer<M> | Routine<Answer<M>>
}
