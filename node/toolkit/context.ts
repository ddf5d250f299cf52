/**
 * The parts of a peer that every feature can use. The context.ts of a feature adds its own parts, and those of the
 * features that it uses.
 */
import type { PeerId } from '../../protocols/ids.ts'
import type { Failure } from '../../protocols/errors.ts'
import type { Agreement } from '../cluster/agreement/agreement.ts'
import type { BackupGenerations } from '../cluster/agreement/backup-generations.ts'
import type { VoterPlaces } from '../cluster/agreement/voter-selection.ts'
import type { MeshAuthority } from '../cluster/agreement/mesh-authority.ts'
import type { SiteCopies } from '../cluster/agreement/site-copies.ts'
import type { NodeConfig } from '../base/config/node-config.ts'
import type { FolderBinding } from '../cluster/data-folder/binding.ts'
import type { UnconfirmedGrants } from '../cluster/data-folder/unconfirmed-grants.ts'
import type { EventHistory } from '../base/events/event-history.ts'
import type { LoadHistory } from '../observation/history/history.ts'
import type { Budgets } from '../observation/budgets.ts'
import type { Observation } from '../observation/observation.ts'
import type { SiteTraffic } from '../observation/site-traffic.ts'
import type { KnownPeers } from '../cluster/peers/known-peers.ts'
import type { Removal } from '../cluster/peers/removal.ts'
import type { Ports } from '../ports.ts'
import type { LogFollowers } from '../cluster/raft/log-followers.ts'
import type { Vms } from '../reconcile/vms.ts'
import type { Changes } from './changes.ts'
import type { Jobs } from './jobs/jobs.ts'
import type { Rpc } from '../rpc/rpc.ts'
import type { SharedAnswers } from './shared-answers.ts'
import type { Answer, CallOf, Params, RequestName } from '../rpc/operations.ts'
import type { HostSecrets } from '../reconcile/host-secrets.ts'
import type { Routine } from '../base/routine.ts'
import type { MeshCommand } from '../state/mesh-machine.ts'
import type { Loops } from './loops.ts'
import type { Bugs } from '../base/events/bugs.ts'

/** The methods of signers/border.ts that handlers use. */
type Border = {
  readonly isClosed: boolean
  disowns(peer: PeerId): boolean
  refusesCommand(asker: PeerId, command: MeshCommand): Failure | undefined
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
  readonly authority: Pick<MeshAuthority, 'confirm' | 'expect' | 'successor' | 'unconfirmed'>
  readonly knownPeers: Pick<KnownPeers, 'addAddress' | 'addressesOf' | 'expect'>
  readonly vms: Vms
  readonly secrets: HostSecrets
  readonly jobs: Jobs
  readonly changes: Changes
  readonly loops: Pick<Loops<never>, 'failures' | 'update' | 'wake'>
  /** The in-memory state of features on this peer (`memory` in feature.ts). */
  readonly memories: Map<unknown, unknown>
  readonly bugs: Bugs
  readonly history: EventHistory
  readonly observation: Observation
  readonly traffic: SiteTraffic
  readonly budgets: Budgets
  readonly loadHistory: LoadHistory
  readonly shared: SharedAnswers
  readonly removal: Removal
  readonly succession: BackupGenerations
  /** Returns the locations of the mesh's voters. Only the leader of the mesh's group knows them. */
  readonly meshVoters: () => VoterPlaces
  readonly startedMs: number
  readonly isStarted: () => boolean
  readonly isReady: () => boolean
}

/**
 * The handlers of requests, by name. A handler returns its answer, or a routine that produces the answer. A thrown
 * GodwitError becomes the request's failure.
 */
export type HandlersOf<C> = {
  readonly [M in RequestName]?: (context: C, call: CallOf<M>) => Answer<M> | Routine<Answer<M>>
}
