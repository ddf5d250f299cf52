/**
 * The part of a driver (driver.ts) that keeps a synchronous copy of a guest's disks on another host. It decides nothing: node/features/failover/pairing/
 * does.
 *
 *   the VM's host   alone ──pair──▶ catching-up ──▶ paired ──the copy fails or hangs──▶ broken
 *                     ▲◀── a failure ────┘            └──────────── unpair ──────────────┴──▶ alone
 *
 * Invariant: from `paired` until `unpair`, each write that the guest has flushed is on both hosts' disks. So a guest whose link is
 * `broken` completes no write, and sees no error. That holds without the peer, and over its restarts.
 */
import type { DiskState } from '../../protocols/disk-state.ts'
import type { ImageId, PeerId, VmId } from '../../protocols/ids.ts'
import type { Done } from '../../protocols/outcome.ts'
import type { Point } from '../../protocols/points.ts'

export type Pairing = { readonly links: Links; readonly copies: Copies }

export type Link = {
  /** What an earlier process of the peer has left half done is `broken`. */
  readonly state: 'alone' | 'catching-up' | 'paired' | 'broken'
  /** Why it is broken, for people. */
  readonly why?: string
  /**
   * The copy for which the driver knows every block that may differ. It lasts over an orderly end of the guest. Undefined after a
   * crash, and after disks were grown, added or replaced.
   */
  readonly tracks: string | undefined
  readonly isFenced: boolean
  /** Why this guest can get no copy, for people: an earlier version has started it. */
  readonly whyUnable?: string
}

/** Where an open copy takes writes. `session` is used once, and `key` lets only the VM's host in. */
export type CopyAddress = {
  readonly host: string
  readonly port: number
  readonly session: string
  readonly key: string
}

/** At the VM's host. */
export type Links = {
  /** Undefined without a guest, and until `Guests.inspect` has found it. */
  of(vm: VmId): Link | undefined
  onChange(handler: (vm: VmId) => void): void
  /** Notes from now on which blocks the guest writes, for this copy alone. Only while the link is `alone`. */
  track(vm: VmId, copy: string, done: Done<void>): void
  /**
   * Sends the noted blocks while the guest runs, but for a short pause that is not reported. `done` when the link
   * is `paired`, with the bytes that were sent. After a failure it is `alone`, and the noted blocks still cover the difference.
   */
  pair(vm: VmId, address: CopyAddress, done: Done<number>): void
  /** The guest goes on with its own disks, also when the copy hangs. Ends a `pair` in progress. Done at once when it is `alone`. */
  unpair(vm: VmId, done: Done<void>): void
  /**
   * The guest runs only until `untilMs` of `Clock.nowMs` in this boot, with or without the peer; then it is frozen, and reported as paused
   * with `fenced`. A later time thaws it, and so does undefined, which lifts the fence. Calls take effect in their order, also before
   * `Guests.inspect`. A guest starts without a fence.
   */
  fence(vm: VmId, untilMs: number | undefined, done: Done<void>): void
}

/** Its content is always that of the VM's disks at one moment, as after a power cut. */
export type Copy = {
  readonly vm: VmId
  readonly id: string
  /** From which it was made. */
  readonly point: Point
  /** That moment, by this host's wall clock: the last write that it took in sync, or else the time of its point. */
  readonly atMs: number
  /** As `Disks.neededImages`. */
  readonly neededImages: readonly ImageId[]
  /** As `Disks.outgrown`. */
  readonly outgrown?: readonly ImageId[]
}

/** At the standby: at most one copy of each VM. An open copy takes writes without the peer, and over its restarts. */
export type Copies = {
  of(vm: VmId): Copy | undefined
  all(): Copy[]
  /** Makes a copy from a point whose images are in the store. It replaces an earlier copy of the VM in one step. */
  create(id: string, point: Point, done: Done<void>): void
  /**
   * Ends an earlier session, and begins one for the peer `to`. A copy is of no moment while it catches up, so the driver keeps its last
   * whole content beside it until `settle`.
   */
  open(vm: VmId, to: PeerId, done: Done<CopyAddress>): void
  /** The copy has caught up. STALE unless that is its open session. */
  settle(vm: VmId, session: string, done: Done<void>): void
  /** Keeps newer `variables` than those of its point, synced. `promote` prefers them. NOT_FOUND unless the copy has this id. */
  keepVariables(vm: VmId, id: string, variables: Uint8Array, done: Done<void>): void
  /** Fails if `promote` would, or if a file of the copy is gone. An open copy takes writes into such a file as if nothing had happened. */
  readonly check?: (vm: VmId, done: Done<void>) => void
  /** After this the copy takes no write. Done at once when it is not open. */
  close(vm: VmId, done: Done<void>): void
  /**
   * Closes the copy, and turns its last whole content into the VM's disks, in one step: as if `Disks.prepare` had made them from its
   * point, with these variables and with its id as their origin. ILLEGAL_STATE when the VM has disks here.
   */
  promote(vm: VmId, variables: Uint8Array | undefined, done: Done<void>): void
  /** Stores what the copy has now as images, so that a move to this host finds their chunks here. They may be of no single moment. */
  capture(vm: VmId, done: Done<DiskState>): void
  remove(vm: VmId, done: Done<void>): void
}
