/** Defines the ports that both halves of a failover between sites need from their peer. setup.ts implements them. */
import type { Reason } from '../../../../protocols/causes.ts'
import type { Clock } from '../../../../protocols/clock.ts'
import type { Epoch } from '../../../../protocols/epoch.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import type { Done } from '../../../../protocols/outcome.ts'
import type { SiteLease } from '../../../../protocols/site-leases.ts'
import type { Grant } from '../../../../storage/records.ts'
import type { Events } from '../../../base/events/event-log.ts'
import type { Routine } from '../../../base/routine.ts'
import type { Links } from '../../../drivers/pairing.ts'
import type { MeshCommand } from '../../../state/mesh-machine.ts'
import type { MeshState } from '../../../state/mesh.ts'
import type { SiteCommand } from '../../../state/site-machine.ts'
import type { SiteState } from '../../../state/site.ts'
import type { Lease, Renewal, Renewed } from '../leases/leases.ts'
import type { NoteStore } from '../leases/notes.ts'
import type { Conditions, Replica } from './arming.ts'

type Shared = {
  readonly self: PeerId
  readonly clock: Clock
  readonly mesh: { readonly state: MeshState; readonly generation: number }
  /** Proposes a command, and waits until this peer's copy of the log has its result. */
  readonly proposeMesh: (command: MeshCommand) => Routine<unknown>
  /** Whether this host's guests and grants are known, and it may act on them. */
  readonly isReady: () => boolean
}

export type SiteHostPorts = Shared & {
  readonly events: Pick<Events, 'record'>
  readonly site: { readonly state: SiteState }
  readonly proposeSite: (command: SiteCommand) => Routine<unknown>
  readonly links: Pick<Links, 'fence' | 'of'>
  /** Whether the guest has a fence, for either kind of lease. */
  readonly isFenced: (vm: VmId) => boolean
  readonly grants: () => Grant[]
  readonly grantOf: (vm: VmId) => Grant | undefined
  readonly hasGuest: (vm: VmId) => boolean
  readonly lacksDisks: (vm: VmId) => boolean
  readonly replicasOf: (grant: Grant) => readonly Replica[]
  readonly conditionsOf: (grant: Grant) => Omit<Conditions, 'isStopping' | 'lessor' | 'replicas' | 'silentMs'>
  /** Asks the holder in the terms to accept renewals under them. Returns the reason if it does not. */
  readonly open: (vm: VmId, terms: SiteLease) => Routine<Reason | undefined>
  readonly askRenewal: (holder: PeerId, leases: Renewal[], done: Done<Renewed>) => void
  /** Returns the request for a waiver by a host whose grant has the epoch `holds`. */
  readonly waiverOf: (vm: VmId, holds: Epoch) => (lease: Lease, done: Done<{ isWaived: boolean }>) => void
  /** Returns a peer's name together with its site. */
  readonly nameOf: (peer: PeerId) => string
  /** Notifies the peer that a guest may start, or that a VM's displayed state has changed. */
  readonly changed: () => void
}

export type HolderPorts = Shared & {
  readonly store: NoteStore
  /** The incarnation of the data folder, which changes with `peer replace`. */
  readonly incarnation: number
  /** Returns the epochs under which this host has or had the right to run the VM. */
  readonly ownEpochs: (vm: VmId) => Epoch[]
  readonly hasReplicas: (vm: VmId) => boolean
}
