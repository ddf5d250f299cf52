/**
 * Defines the ports that a pair's host and standby need from their peer. node/features/failover/setup.ts implements
 * them.
 */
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
import type { NoteStore } from '../leases/notes.ts'
import type { Readiness } from './readiness.ts'
import type { DiskPresence } from '../../../drivers/disks.ts'
import type { Reason } from '../../../../protocols/causes.ts'

type Shared = {
  readonly self: PeerId
  /** The incarnation of the data folder, which changes with `peer replace`. */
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
  /** Notifies the peer that a guest may start, or that a VM's displayed state has changed. */
  changed(): void
}

/** The synchronous copy that a VM's spec, or its site's rule, asks for. */
export type Wish = {
  readonly isAutomatic: boolean
  /** The hosts of the site that the protection rule names as standbys. */
  readonly preferred: readonly PeerId[]
}

export type HostPorts = Shared & {
  readonly dice: Dice
  readonly links: Links
  readonly rpc: Pick<Rpc, 'call'>
  grants(): Grant[]
  /** Returns whether the VM's disks are missing on this host. */
  lacksDisks(vm: VmId): boolean
  /** Returns the synchronous copy that a VM should have, or undefined if it should have no copy. */
  wishOf(grant: Grant): Wish | undefined
  /**
   * Returns why an existing guest should not be paired with a standby host: it is paused for a move, or is about to
   * end.
   */
  whyAlone(vm: VmId): Reason | undefined
  /** Returns why a host of the site is unavailable, as a phrase that follows its name: "is lost", "is draining". */
  whyAway(host: PeerId): Reason | undefined
  /** Returns whether a host has left the mesh. The site's log may still list that host. */
  isRemoved(host: PeerId): boolean
  /** Returns the best host outside `except` for the VM's synchronous copy, or the reason why there is no such host. */
  choose(vm: VmId, wish: Wish, except: readonly PeerId[]): { host: PeerId } | Reason
  /**
   * Returns the placement rule that a takeover by `host` would break, or what `host` lacks to start the VM. The phrase
   * follows the host's name.
   */
  whyRuledOut(vm: VmId, host: PeerId): Reason | undefined
  /** Returns the object that asks standbys whether they can start the VM. */
  readinessOf(vm: VmId): Readiness
  /** Why the site's group would have no majority after one more failure. */
  whyNoMajority(): Reason | undefined
  /** Makes the recovery point from which the standby makes its synchronous copy. */
  seed(vm: VmId, done: Done<Point>): void
  /** Releases a recovery point that was made for a standby's copy, once no more copies will be made from it. */
  spendSeed(point: Point): void
}

export type StandbyPorts = Shared & {
  readonly copies: Omit<Copies, 'keepVariables'>
  /** Fetches the current TPM state for this standby's copies (tpm-follower.ts). */
  followTpms(): void
  /** Downloads a recovery point's images from the VM's host, and keeps them until `release`. */
  fetch(point: Point, from: PeerId, done: Done<void>): { release(): void }
  /**
   * Stores the recovery point's user data for its VM, unless this host has fetched newer data. Calls `done` with the
   * point's UEFI variables.
   */
  unpack(point: Point, done: Done<Uint8Array | undefined>): void
  /**
   * Returns the highest ownership epoch of the VM in this host's log, in its record that it may run the VM (the grant),
   * and in its promise not to run the VM again.
   */
  highestEpoch(vm: VmId): Epoch | undefined
  hasGrant(vm: VmId): boolean
  /** Looks up the VM's disks. While they are unknown, a copy of the VM may exist although `copies` does not list it. */
  lookUpDisks(vm: VmId): DiskPresence
  /**
   * Returns whether the VM needs no synchronous copy on this host any more: it was deleted, has left the site, or is on
   * this host with its own disks.
   */
  isGone(vm: VmId): boolean
}
