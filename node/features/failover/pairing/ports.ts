/** What the two halves of a pair need of their peer: real in node/features/failover/setup.ts, and of a model in simulator/leases/. */
import type { Clock, Dice } from '../../../../protocols/clock.ts'
import type { Epoch } from '../../../../protocols/epoch.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import type { Done } from '../../../../protocols/outcome.ts'
import type { Point } from '../../../../protocols/points.ts'
import type { Grant } from '../../../../storage/records.ts'
import type { Copies, Links } from '../../../drivers/pairing.ts'
import type { Events } from '../../../base/events/event-log.ts'
import type { Rpc } from '../../../rpc/rpc.ts'
import type { SiteCommand } from '../../../state/site-machine.ts'
import type { SiteState } from '../../../state/site.ts'
import type { NoteStore } from './notes.ts'
import type { Readiness } from './readiness.ts'

type Shared = {
  readonly self: PeerId
  /** Of the data folder: it changes with `peer replace`. */
  readonly incarnation: number
  readonly clock: Clock
  readonly store: NoteStore
  readonly events: Pick<Events, 'record'>
  readonly site: {
    readonly state: SiteState
    readonly appliedIndex: number
    readonly level: number
    heardLeader(): PeerId
  }
  propose(command: SiteCommand, done: Done<unknown>): void
  /** Whether this host's guests and grants are known, and it may act on them. */
  isReady(): boolean
  nameOf(peer: PeerId): string
  /** A guest may start, or the view of a VM has changed. */
  changed(): void
}

/** What a VM's spec, or the rule of its site, asks for. */
export type Wish = {
  readonly isAutomatic: boolean
  /** Hosts of the site that the rule names. */
  readonly preferred: readonly PeerId[]
}

export type HostPorts = Shared & {
  readonly dice: Dice
  readonly links: Links
  readonly rpc: Pick<Rpc, 'call'>
  grants(): Grant[]
  /** Whether the VM's disks are missing here. Absent where they cannot be. */
  lacksDisks?(vm: VmId): boolean
  /** Undefined for a VM that is to have no synchronous copy. */
  wishOf(grant: Grant): Wish | undefined
  /** Why the guest is not to be paired, although it exists: it is held for a move, or about to end. */
  whyAlone(vm: VmId): string | undefined
  /** Why a host of the site cannot serve now, after its name: "is lost", "is draining". */
  whyAway(host: PeerId): string | undefined
  /** Whether it has left the mesh. Its site's log may still list it. */
  isRemoved?(host: PeerId): boolean
  /** The best host for a copy besides `except`, or why there is none. */
  choose(vm: VmId, wish: Wish, except: readonly PeerId[]): { host: PeerId } | { why: string }
  /** The rule of the VM that a takeover by this host would break, or what the host lacks to start it, after its name. */
  whyRuledOut?(vm: VmId, host: PeerId): string | undefined
  /** Absent where every standby can start every VM. */
  readinessOf?(vm: VmId): Readiness
  /** Why the site's group would have no majority after one more failure. */
  whyNoMajority(): string | undefined
  /** Makes the point from which the standby makes its copy. */
  seed(vm: VmId, done: Done<Point>): void
  /** No copy will be made from that point any more. */
  spendSeed?(point: Point): void
}

export type StandbyPorts = Shared & {
  readonly copies: Omit<Copies, 'keepVariables'>
  /** As tpm-follower.ts does. */
  followTpms?(): void
  /** Downloads a point's images from the VM's host, and keeps them until `release`. */
  fetch(point: Point, from: PeerId, done: Done<void>): { release(): void }
  /** Stores the point's user data for its VM, unless this host has fetched newer. `done` with its UEFI variables. */
  unpack(point: Point, done: Done<Uint8Array | undefined>): void
  /** The highest epoch of the VM in this host's log, grant and promise. */
  highestEpoch(vm: VmId): Epoch | undefined
  hasGrant(vm: VmId): boolean
  /** Whether a folder with disks is not mounted. `copies` does not list the copies in that folder, although they still exist. */
  hasUnmountedDisks?(): boolean
  /** The VM was deleted, or has left the site; or it is on this host, and has its disks. */
  isGone(vm: VmId): boolean
}
