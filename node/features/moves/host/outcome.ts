/** Reads the outcome of a move from the logs, and defines what the files of this folder need from the rest of the peer. */
import type { DiskState } from '../../../../protocols/disk-state.ts'
import type { Clock } from '../../../../protocols/clock.ts'
import { compareEpochs, compareHomes } from '../../../../protocols/epoch.ts'
import type { ImageId, PeerId, VmId } from '../../../../protocols/ids.ts'
import { must } from '../../../../protocols/outcome.ts'
import type { WallTime } from '../../../../protocols/rate/schedule.ts'
import type { Transport } from '../../../../protocols/transport.ts'
import type { Events } from '../../../base/events/event-log.ts'
import { attempt, type Routine, type Runner } from '../../../base/routine.ts'
import type { Agreement } from '../../../cluster/agreement/agreement.ts'
import type { Jobs } from '../../../toolkit/jobs/jobs.ts'
import type { Rpc } from '../../../rpc/rpc.ts'
import type { Pull } from '../../images/store/downloads.ts'
import type { Vms } from '../../../reconcile/vms.ts'
import { deletedUnder, type SiteState } from '../../../state/site.ts'
import type { SiteCommand } from '../../../state/site-machine.ts'
import type { UserDataFiles } from '../../../vm/user-data/user-data-files.ts'
import type { Drivers } from '../../../drivers/drivers.ts'
import { fullName } from '../../../state/peer-names.ts'
import type { Bugs } from '../../../base/events/bugs.ts'

export type Dependencies = {
  readonly self: PeerId
  readonly site: string
  readonly clock: Clock
  readonly runner: Runner
  readonly transport: Transport
  readonly wallTime: (ms: number) => WallTime
  /** Returns the present time by most peers' clocks. */
  readonly meshTimeMs: () => number
  readonly agreement: Agreement
  readonly rpc: Rpc
  /** Tells whether this host has signers configured, and which peers its site has not accepted. */
  readonly border: { readonly isClosed: boolean; disowns(peer: PeerId): boolean }
  readonly vms: Vms
  readonly jobs: Jobs
  readonly bugs: Pick<Bugs, 'report'>
  readonly drivers: Drivers
  readonly userData: UserDataFiles
  readonly pull: Pull
  /** Returns the name of the site whose used-up traffic budget blocks bulk data to a peer, if there is one. */
  readonly spentOn: (peer: PeerId) => string | undefined
  /** Returns whether a bandwidth rule of this host limits bulk data to or from a peer, at any time of day. */
  readonly isCapped: (peer: PeerId) => boolean
  readonly speeds: {
    from(peer: PeerId, done: (bytesPerSecond: number | undefined) => void, doubtedBelow: number): void
  }
  /**
   * Returns the disks of a recovery point of the VM that both this host and the destination have. The destination is
   * the host `to.host`, or the whole site for a move between sites.
   */
  readonly sharedDisks: (
    vm: VmId,
    to: { readonly site: string; readonly host: PeerId },
  ) => DiskState | undefined
  /** Computes the ids of the chunks in this host's newest recovery point of the VM, so that a download finds them here. */
  readonly resolveNewestPoint: (vm: VmId) => Routine<unknown>
  /** Returns whether this host's disk has damaged a chunk of the image. */
  readonly isDamaged: (image: ImageId) => boolean
  /** Deletes images that nothing on this host refers to. */
  readonly discard: (images: readonly ImageId[]) => void
  /** Calls `done` when the block lists of new images are built, or after a timeout. */
  readonly whenIndexed: (done: () => void) => void
  readonly events: Events
  /**
   * Returns why this host's stored grant to run a VM, or its promise not to run it again, may be outdated. That is the
   * case after the data folder was replaced.
   */
  readonly whyUnconfirmed: (vm: VmId) => string | undefined
  /**
   * Returns why this peer must not act on any VM yet: its data folder was replaced, and it has not caught up with its
   * groups.
   */
  readonly whyCatchingUp: () => string | undefined
  /** Returns whether a peer is connected, or can be connected on demand. */
  readonly reaches: (peer: PeerId) => boolean
  /** Waits until this peer has applied everything that the group committed before the call. */
  readonly catchUp: (group: 'mesh' | 'site') => Routine
}

/**
 * Returns how move `m` of a VM has ended, or `undefined` while it is open. The mesh's log decides a move between sites,
 * and the site's log decides a move within the site. The mesh keeps only the newest move of a VM, so an older move
 * counts as `taken` (completed) if the VM has a newer home site.
 */
export function outcomeOf(
  { agreement, self, vms }: Dependencies,
  vm: VmId,
  m: string,
): 'taken' | 'cancelled' | undefined {
  const { moves, homes } = agreement.mesh.state
  const move = moves[vm]
  if (move?.m === m) return move.state === 'intended' ? undefined : move.state
  const record = agreement.site.state.vms[vm]
  if (record?.ended?.m === m) return record.ended.how
  const promise = vms.promiseOf(vm)
  if (promise?.m === m) {
    // A newer epoch on another host proves that the destination has taken the VM: a log recovery has lost the `take`
    // entry that completed the move, and the destination has since reported its grant.
    const isNewer = record !== undefined && compareEpochs(record.epoch, promise.epoch) > 0
    if (isNewer && record.host !== self) return 'taken'
    // A deletion under a newer epoch also proves that the destination has taken the VM. Otherwise the VM, which has no
    // record, would look as if it had never moved.
    const deleted = deletedUnder(agreement.site.state, vm)
    if (deleted !== undefined && compareEpochs(deleted, promise.epoch) > 0) return 'taken'
  }
  const home = homes[vm]
  // Only the source may infer from the VM's newer home site that the move has succeeded. A destination that was cut off
  // may have missed both the cancel of `m` and a later move.
  const isSource = record?.move?.m === m && record.host === self
  return isSource && home !== undefined && compareHomes(home.epoch, record.epoch) > 0 ? 'taken' : undefined
}

/**
 * Returns the command that raises a VM's epoch in the site's log, after a forced cancel has given the VM back to this
 * site under a higher epoch. Returns `undefined` if no command is needed.
 */
export function raiseCommand({ agreement, site }: Dependencies, vm: VmId): SiteCommand | undefined {
  const home = agreement.mesh.state.homes[vm]
  const record = agreement.site.state.vms[vm]
  if (home?.unsafe !== true || home.site !== site || record === undefined) return undefined
  return compareHomes(home.epoch, record.epoch) > 0 ? { kind: 'vm-raise', vm, epoch: home.epoch } : undefined
}

/** The reason for which a move ends when its VM is deleted by force. */
export const DELETED_MEANWHILE = 'the VM was deleted'

export const isDeleted = (site: SiteState, vm: VmId): boolean =>
  site.vms[vm] === undefined && deletedUnder(site, vm) !== undefined

/** Returns a host's name as `site/name`, for messages to operators. */
export const nameOf = ({ agreement }: Dependencies, peer: PeerId): string =>
  fullName(agreement.mesh.state, peer) ?? peer

/** Waits until this peer has applied all that the mesh and its site had committed. It tries both logs before it fails. */
export function* catchUpWithBoth({ catchUp }: Dependencies): Routine {
  const mesh = yield* attempt(catchUp('mesh'))
  yield* catchUp('site')
  must(mesh)
}
