/** What the logs say about the end of a move, and what the files of this folder need of the rest of the peer. */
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
import { deletedUnder } from '../../../state/site.ts'
import type { SiteCommand } from '../../../state/site-machine.ts'
import type { UserDataFiles } from '../../../vm/user-data-files.ts'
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
  readonly agreement: Agreement
  readonly rpc: Rpc
  /** Whether this host names signers, and which peers its site has not accepted. */
  readonly border: { readonly isClosed: boolean; disowns(peer: PeerId): boolean }
  readonly vms: Vms
  readonly jobs: Jobs
  readonly bugs: Pick<Bugs, 'report'>
  readonly drivers: Drivers
  readonly userData: UserDataFiles
  readonly pull: Pull
  /** The name of the site for whose budget bulk data to that peer has to wait. */
  readonly spentOn: (peer: PeerId) => string | undefined
  /** Whether a rule of this host limits bulk to or from that peer, at any hour. */
  readonly isCapped: (peer: PeerId) => boolean
  readonly speeds: {
    from(peer: PeerId, done: (bytesPerSecond: number | undefined) => void, doubtedBelow: number): void
  }
  /** The disks of a point of the VM that both this host and the destination have: that host, or another site. */
  readonly sharedDisks: (
    vm: VmId,
    to: { readonly site: string; readonly host: PeerId },
  ) => DiskState | undefined
  /** Computes the ids of the chunks in this host's newest point of the VM, so that a download finds them here. */
  readonly resolveNewestPoint: (vm: VmId) => Routine<unknown>
  /** Whether the disk of this host has damaged a chunk of the image. */
  readonly isDamaged: (image: ImageId) => boolean
  /** Deletes images that nothing on this host refers to. */
  readonly discard: (images: readonly ImageId[]) => void
  /** `done` when new images have their block lists, or that takes too long. */
  readonly whenIndexed: (done: () => void) => void
  readonly events: Events
  /** Why a grant or promise on disk may be outdated: the data folder was replaced. */
  readonly whyUnconfirmed: (vm: VmId) => string | undefined
  /** Why this peer may act on no VM yet: its data folder was replaced, and its groups are not heard yet. */
  readonly whyCatchingUp: () => string | undefined
  /** Whether a peer is connected, or would be on demand. */
  readonly reaches: (peer: PeerId) => boolean
  /** Ends once this peer has applied everything that the group committed before the call. */
  readonly catchUp: (group: 'mesh' | 'site') => Routine
}

/**
 * How move `m` of a VM ended, or undefined while it has not. The mesh's log decides a move between sites, the site's log one
 * within the site. The mesh keeps only the newest move of a VM; that an older one was taken follows from the VM's newer home.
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
    // The group was recovered from before the take, and the destination has presented its grant since.
    const isNewer = record !== undefined && compareEpochs(record.epoch, promise.epoch) > 0
    if (isNewer && record.host !== self) return 'taken'
    // The destination has deleted the VM since. Without its record this would look like a VM that never moved.
    const deleted = deletedUnder(agreement.site.state, vm)
    if (deleted !== undefined && compareEpochs(deleted, promise.epoch) > 0) return 'taken'
  }
  const home = homes[vm]
  // Only the source can conclude this. A destination that was cut off may have missed the cancel of m, and a later move.
  const isSource = record?.move?.m === m && record.host === self
  return isSource && home !== undefined && compareHomes(home.epoch, record.epoch) > 0 ? 'taken' : undefined
}

/**
 * The command that raises the epoch of a VM's record to that of a home which a forced cancel gave back to this site; undefined when
 * none is needed.
 */
export function raiseCommand({ agreement, site }: Dependencies, vm: VmId): SiteCommand | undefined {
  const home = agreement.mesh.state.homes[vm]
  const record = agreement.site.state.vms[vm]
  if (home?.unsafe !== true || home.site !== site || record === undefined) return undefined
  return compareHomes(home.epoch, record.epoch) > 0 ? { kind: 'vm-raise', vm, epoch: home.epoch } : undefined
}

/** `site/name` of a host, for people. */
export const nameOf = ({ agreement }: Dependencies, peer: PeerId): string =>
  fullName(agreement.mesh.state, peer) ?? peer

/** Ends once this peer has applied all that the mesh and its site had committed. It tries both logs before it fails. */
export function* catchUpWithBoth({ catchUp }: Dependencies): Routine {
  const mesh = yield* attempt(catchUp('mesh'))
  yield* catchUp('site')
  must(mesh)
}
