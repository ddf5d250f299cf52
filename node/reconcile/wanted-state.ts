/**
 * Derives the desired state of a VM on this host from the records of the site's and the mesh's groups, and from this
 * host's grant. It has the rules by which a grant follows the site's log, and makes the input of plan.ts. The functions
 * are pure.
 */
import { isDeepStrictEqual } from 'node:util'
import type { DiskState } from '../../protocols/disk-state.ts'
import { compareEpochs, type Epoch } from '../../protocols/epoch.ts'
import type { PeerId, VmId } from '../../protocols/ids.ts'
import type { Done } from '../../protocols/outcome.ts'
import { compareArmings } from '../../protocols/pairs.ts'
import type { SiteLease } from '../../protocols/site-leases.ts'
import { isIndexOf } from '../../protocols/raft/genesis.ts'
import { moveOfAttempt } from '../../migration/move/attempt.ts'
import type { Grant } from '../../storage/records.ts'
import type { LogPosition } from '../cluster/data-folder/unconfirmed-grants.ts'
import type { SiteVm } from '../state/site.ts'
import { specOf } from '../vm/spec/stored-spec.ts'
import { hasGivenUp, type LocalVm, promisedTo } from './local-vm.ts'
import { openWish, type Wish, withWish } from './wishes.ts'
import type { Wanted } from './plan.ts'
import { isSameRecord, newGrant } from '../vm/record.ts'
import type { VmMarks } from '../vm/vm-marks.ts'
import type { Origin } from '../../protocols/points.ts'
import { volumesOf } from '../state/volumes.ts'
import { whyBarred } from '../vm/barred.ts'
import { because, type Reason } from '../../protocols/causes.ts'

/** The options of a snapshot. A snapshot with an `id` is made only once. A snapshot without `keepMs` never expires. */
export type SnapshotTerms = { readonly description: string; readonly id?: string; readonly keepMs?: number }

type RecordPosition = LogPosition & Pick<Grant, 'askedMs' | 'keepsDisks' | 'membership' | 'version'>

/** What reconciliation needs of the rest of the peer (node/parts/guests.ts). */
export type Dependencies = {
  readonly self: PeerId
  /** The id of the machine's current boot. */
  readonly boot: string
  /** Returns the record of a VM in the site's group. */
  recordOf(vm: VmId): SiteVm | undefined
  /** Returns the records of the VMs that the site's group places on this host. */
  placedHere(): SiteVm[]
  /**
   * Returns how far this host has applied the site's log, with the facts about the VM at that position that go into its
   * grant.
   */
  position(record: SiteVm): RecordPosition
  /** Returns the epoch under which a VM is at home in another site, or was deleted by another host. */
  endedUnder(vm: VmId): Epoch | undefined
  /** Whether the site's log was recovered, and all hosts have reported to it which VMs they are entitled to run. */
  isRecoveryComplete?(): boolean
  /** Whether the grant has changes that a recovered log has yet to learn. */
  isAheadOfLog?(grant: Grant): boolean
  /**
   * Returns why no VM may be started or stopped: the data folder is not this peer's, or it was replaced and this peer
   * has not heard from its groups yet.
   */
  blocked(): string | undefined
  /** Whether a spare host has replaced this host. */
  readonly isReplaced?: () => boolean
  /**
   * Returns why the VM may not be started despite its grant, which came with a data folder on which `peer replace` has
   * run.
   */
  whyUnconfirmed(vm: VmId): string | undefined
  /** Returns why this host may not derive the right to run a VM (a grant) from a Raft group's record with this epoch. */
  unproven(group: 'site' | 'mesh', epoch: Epoch): string | undefined
  /** Whether the move that brought a guest here is still undecided. `attempt` is the name in the machine's `arrived`. */
  isAwaited(vm: VmId, attempt: string): boolean
  /** Whether a move controls the guest. */
  isMoving(vm: VmId): boolean
  moveOutcome(vm: VmId, m: string): 'taken' | 'cancelled' | undefined
  /** Whether move `m` to this host has ended without bringing the VM, and no other move uses its files. */
  isAbandoned(vm: VmId, m: string): boolean
  /** Returns the first of these VMs that is not seen running. */
  unmetDependency(names: readonly string[]): string | undefined
  fetch(images: DiskState, done: Done<void>, progressed: () => void): { cancel(): void } | void
  /** Like `fetch`, but ends once the guest can start, while the VM's disks are still being downloaded. */
  fetchEarly(
    grant: Grant,
    images: DiskState,
    done: Done<void>,
    progressed: () => void,
  ): { cancel(): void } | void
  /** Returns the marks that features give the VM, for the VM's view. */
  marksOf(vm: VmId): VmMarks
  /** Whether this host holds a recovery point of the VM. */
  hasPoint(vm: VmId): boolean
  /**
   * Returns why the guest may not start yet: it would write without its synchronous copy
   * (node/features/failover/pairing/).
   */
  whyPaired(grant: Grant): Reason | undefined
  /**
   * Returns why the VM may not start, move or be deleted yet: another site may take it over
   * (node/features/failover/between-sites/).
   */
  whyLeased(vm: VmId): Reason | undefined
  /**
   * Begins work that needs the guest to be without its synchronous copy.
   *
   * @returns The callback to use in place of `done`, or undefined if `done` has been called with BUSY.
   */
  whileAlone<T>(vm: VmId, why: string, done: Done<T>): Done<T> | undefined
  /** Whether this host has taken over the VM with a synchronous copy, which `promoteCopy` turns into the VM's disks. */
  hasTakenCopy(grant: Grant): boolean
  promoteCopy(grant: Grant, done: Done<void>): void
  /** Reads a recovery point before disks are made from it. Calls `done` with the point's UEFI variables. */
  prepareOrigin(grant: Grant, origin: Origin, done: Done<Uint8Array | undefined>): void
  /** Records the just captured disks of a stopped guest as a snapshot. Calls `done` with the snapshot's name. */
  keepSnapshot(grant: Grant, disks: DiskState, terms: SnapshotTerms, done: Done<string>): void
  /**
   * Redirects the guest's packets at once, when it has stopped for its move or is about to run here
   * (node/features/networks/routing/).
   */
  steer(vm: VmId, hasStopped: boolean): void
  /**
   * Prepares the NICs of a guest that will come from the host `from`. Calls `done` when this host can receive the
   * guest's packets.
   */
  readyCards(vm: VmId, from: PeerId, done: () => void): void
  /** Whether a move needs exclusive use of the guest and its disks. */
  isHandedOver(vm: VmId): boolean
  /**
   * Proposes that a guest which has shut itself down stays off. Like `proposeGone`, it is called until the entry is
   * committed.
   */
  proposeStopped(vm: VmId): void
  proposeWish(vm: VmId, wish: Wish): void
  /** Reports to the site's log that this host has no guest of a deleted VM any more, and no grant to run it. */
  proposeGone(vm: VmId, epoch: Epoch, keepsDisks: boolean): void
  changed(): void
}

/** The longest time that a VM's start waits for a VM that it depends on. */
export const DEPENDENCY_MS = 300_000

/**
 * Returns the grant that follows from the site's record of a VM placed here, or undefined if this host's grant is up to
 * date.
 */
export function grantFrom(record: SiteVm, local: LocalVm, at: RecordPosition): Grant | undefined {
  const { grant: held } = local
  if (hasGivenUp(local, record.epoch)) return undefined
  const lease = newerLease(held?.lease, record.lease)
  const agreed: Grant = {
    ...newGrant(record.id, record),
    boot: held?.boot ?? '',
    ...at,
    ...(lease && { lease }),
  }
  const wish = openWish(held, record)
  const next = wish === undefined ? agreed : withWish(agreed, wish)
  if (held === undefined) return next
  const newer = compareEpochs(next.epoch, held.epoch)
  if (newer < 0) return undefined
  // After a restart the log is replayed. Until the replay reaches the log index in this host's own record of the VM
  // (the grant), the grant is newer than the log's record, and stays unchanged.
  if (newer === 0 && isBefore(at, held)) return undefined
  return sameGrant(held, next) ? undefined : next
}

/** Returns the later terms of a VM's lease. A grant keeps its terms if a recovery has lost them from the site's log. */
const newerLease = (held: SiteLease | undefined, logged: SiteLease | undefined): SiteLease | undefined =>
  held !== undefined && (logged === undefined || compareArmings(logged, held) <= 0) ? held : logged

/**
 * Whether a log position lies before the position in a VM's grant. Returns false for different generations of the log,
 * whose positions cannot be compared.
 */
function isBefore({ generation, index }: LogPosition, held: Grant): boolean {
  const heldIndex = held.index ?? 0
  const isSameLog =
    held.generation === undefined ? isIndexOf(generation, heldIndex) : held.generation === generation
  return isSameLog && index < heldIndex
}

/** Whether two grants are equal apart from their log positions. A new position alone is no reason to write a grant. */
const sameGrant = (a: Grant, b: Grant): boolean =>
  compareEpochs(a.epoch, b.epoch) === 0 &&
  a.disks.length === b.disks.length &&
  a.deleting === b.deleting &&
  a.keepsDisks === b.keepsDisks &&
  a.wish?.atMs === b.wish?.atMs &&
  a.membership === b.membership &&
  isDeepStrictEqual(a.lease, b.lease) &&
  isDeepStrictEqual(a.version, b.version) &&
  isSameRecord(a, b)

/** Returns the VM's desired state, as the input of plan.ts. */
export function wantedOf(local: LocalVm, deps: Dependencies, nowMs: number): Wanted {
  const record = deps.recordOf(local.vm)
  const agreed = highestEpoch(record, deps.endedUnder(local.vm), deps.self)
  return {
    wanted: local.hasPoweredOff ? 'stopped' : (local.grant?.wanted ?? 'stopped'),
    grant: local.grant?.epoch,
    promised: local.promise?.epoch,
    agreed,
    isReplaced: deps.isReplaced?.(),
    deleting: local.grant?.deleting ?? false,
    hasVolumes: local.grant !== undefined && volumesOf(local.grant).length > 0,
    moving: deps.isMoving(local.vm),
    held: heldFor(local, deps, agreed),
    whyUnconfirmed: deps.whyUnconfirmed(local.vm),
    whyLeased: local.grant?.deleting === true ? deps.whyLeased(local.vm) : undefined,
    abandoned:
      local.grant === undefined && local.arrival !== undefined && deps.isAbandoned(local.vm, local.arrival.m),
    hasOrigin: (local.grant?.origin ?? local.grant?.renewal) !== undefined,
    kill: local.grant?.wish?.kill ?? record?.kill ?? false,
    wait: waitOf(local, deps, nowMs),
  }
}

/**
 * Decides the fate of a guest that is paused for a move, with its memory at both ends. The source resumes the guest
 * only after the move is cancelled, and keeps its memory until the destination confirms that it has the VM. The
 * destination resumes it under the new epoch, and only after the log entry that gives it the VM is committed.
 */
function heldFor(local: LocalVm, deps: Dependencies, agreed: Wanted['agreed']): Wanted['held'] {
  const { vm, grant, machine } = local
  if (machine?.state !== 'held') return undefined
  const { arrived } = machine
  if (arrived !== undefined) {
    const m = moveOfAttempt(arrived)
    const outcome = deps.moveOutcome(vm, m)
    if (outcome === 'cancelled') return 'void'
    // The grant is written only after the log entry that completes the move is committed. Equal epochs count too,
    // because an attempt to resume the guest that a crash interrupted has already given the machine the new epoch.
    if (isTaken(grant, machine)) return 'ours'
    // After a restart the logs are replayed from an older state, so a move that is missing from them is not necessarily
    // over.
    const isOpen = local.arrival?.m === m ? !deps.isAbandoned(vm, m) : deps.isAwaited(vm, arrived)
    return outcome === 'taken' || isOpen ? 'waits' : 'void'
  }
  const m = promisedTo(local)
  // The replicated state keeps only a VM's newest move. After later moves, only the higher epoch shows that this move
  // was committed.
  const hasLeft = agreed !== undefined && !agreed.here && compareEpochs(agreed.epoch, machine.epoch) > 0
  if (m !== undefined) {
    const isGone = hasLeft || deps.moveOutcome(vm, m) === 'taken'
    return isGone && !deps.isMoving(vm) ? 'void' : 'waits'
  }
  return grant !== undefined && compareEpochs(grant.epoch, machine.epoch) === 0 ? 'ours' : 'void'
}

const isTaken = (grant: Grant | undefined, { epoch }: { readonly epoch: Epoch }): boolean =>
  grant !== undefined && compareEpochs(grant.epoch, epoch) >= 0

function highestEpoch(record: SiteVm | undefined, ended: Epoch | undefined, self: PeerId): Wanted['agreed'] {
  if (ended !== undefined && (record === undefined || compareEpochs(ended, record.epoch) > 0))
    return { epoch: ended, here: false }
  return record && { epoch: record.epoch, here: record.host === self }
}

/** Returns the first reason to delay the VM's start, if any. */
function waitOf(local: LocalVm, deps: Dependencies, nowMs: number): Reason | undefined {
  const { grant, retryAtMs, waitingSinceMs } = local
  if (grant === undefined) return undefined
  const barred = whyBarred(specOf(grant))
  if (barred !== undefined) return barred
  if (awaitsOperator(local, deps)) return because('other', 'autostart is off')
  const paired = deps.whyPaired(grant) ?? deps.whyLeased(local.vm)
  if (paired !== undefined) return paired
  const unmet = deps.unmetDependency(specOf(grant).dependsOn)
  if (unmet !== undefined && waitingSinceMs > 0 && nowMs - waitingSinceMs < DEPENDENCY_MS)
    return because({ code: 'awaits-vm', vm: unmet }, `it waits for ${unmet} to run`)
  if (retryAtMs === Infinity) return because('other', 'it has `restart: no`')
  if (nowMs < retryAtMs)
    return because('temporary', `the next attempt is in ${Math.ceil((retryAtMs - nowMs) / 1_000)} s`)
  return undefined
}

/** After a reboot of the host, a VM without `autostart` stays off until an operator starts it. */
export function awaitsOperator({ boot, grant, isStartRequested }: LocalVm, deps: Dependencies): boolean {
  if (grant === undefined || isStartRequested || boot !== undefined) return false
  return grant.boot !== '' && grant.boot !== deps.boot && !specOf(grant).autostart
}

/** Returns the time since which the VM has waited for a dependency, or 0 if all its dependencies run. */
export function waitingSince({ grant, waitingSinceMs }: LocalVm, deps: Dependencies, nowMs: number): number {
  if (grant === undefined || deps.unmetDependency(specOf(grant).dependsOn) === undefined) return 0
  return waitingSinceMs || nowMs
}
