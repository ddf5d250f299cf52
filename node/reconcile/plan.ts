/**
 * Compares what is wanted of a VM on this host with what is there, and returns the next operation. Pure: `vm plan` prints the result,
 * actions.ts performs it. There is one operation at a time, and the next comparison sees its effect.
 *
 * Invariant: `start` and `wake` are returned only under a confirmed grant of this host that no promise and no higher epoch has ended.
 */
import { compareEpochs, type Epoch, printEpoch } from '../../protocols/epoch.ts'
import { type DiskMatch, DISKS_LOST } from '../vm/disk-state.ts'

/** What is wanted, and by what right this host may run the VM. */
export type Wanted = {
  readonly wanted: 'running' | 'stopped'
  /** The epoch of this host's grant, as on disk; undefined without one. */
  readonly grant: Epoch | undefined
  /** The epoch under which this host has promised never to run the VM again. */
  readonly promised: Epoch | undefined
  /** The highest epoch in any replicated record, and whether that record names this host. */
  readonly agreed: { readonly epoch: Epoch; readonly here: boolean } | undefined
  /** A spare has taken the place of this host, which gets no more of its site's log. */
  readonly isReplaced?: boolean | undefined
  readonly deleting: boolean
  /** They outlive it, so its disks stay until they are stored (node/features/volumes/host-volumes.ts). */
  readonly hasVolumes?: boolean
  /** A move controls the guest: from its stop until the VM is offered, or the move is cancelled. */
  readonly moving: boolean
  /** What is to become of a machine that holds a guest's memory: its move is undecided, it runs here, or it is of no use. */
  readonly held?: 'waits' | 'ours' | 'void' | undefined
  /** Why the grant may be outdated: it came with a replaced data folder, which may have lost a promise. */
  readonly whyUnconfirmed?: string | undefined
  /** A move that was cancelled has made what is here, and this host has no grant. */
  readonly abandoned?: boolean
  /** Its disks are to be made from a recovery point, or renewed. */
  readonly hasOrigin?: boolean
  /** Stop the guest without a shutdown. */
  readonly kill: boolean
  /** Why a start has to wait: for a VM it depends on, for an operator, or after a failure. */
  readonly wait: string | undefined
}

/** What is on this host. */
export type Actual = {
  readonly machine: { readonly state: 'running' | 'paused' | 'held'; readonly epoch: Epoch } | undefined
  /** Compared with the disk state in the grant. */
  readonly disks: DiskMatch
  /** The host's folder of disks is not the one that it had, as when a mount is missing. */
  readonly isFolderUnknown?: boolean
  /** Every chunk of the images in the grant is here. */
  readonly images: boolean
  /** The grant has a renewal that its disks lack; `ready`: its images are here. */
  readonly renewal?: 'unfetched' | 'ready' | undefined
}

export type Operation = {
  readonly kind:
    /** Ends the guest at once. */
    | 'kill'
    /** Shuts the guest down. */
    | 'power-off'
    /** Fetches the images of its disks. */
    | 'fetch'
    /** Keeps stale disks as a copy. The grant stays. */
    | 'archive-stale-disks'
    /** Makes the disks that are missing from their images. */
    | 'prepare'
    /** Makes a snapshot, and replaces the system disks. */
    | 'renew'
    | 'start'
    /** Lets a guest run on whose memory is held here. */
    | 'wake'
    /** Deletes disks and grant. */
    | 'remove'
    /** Deletes what a cancelled move has made. */
    | 'clear'
    /** Keeps the disks as a copy, and ends the grant. */
    | 'archive-and-release'
    | 'none'
  /** The reason, for people. Empty when nothing is left to do. */
  readonly why: string
}

type Rule = {
  readonly when: (wanted: Wanted, actual: Actual) => boolean
  readonly does: Operation['kind']
  readonly why: string | ((wanted: Wanted) => string | undefined)
}

/** Read from the top: the first row that applies is the result. */
const RULES: readonly Rule[] = [
  {
    when: (w) => w.abandoned === true && w.grant === undefined,
    does: 'clear',
    why: 'its move to this host was cancelled',
  },
  { when: (w) => w.held === 'waits', does: 'none', why: 'it is held until its move is decided' },

  // This host may not run the VM, or not under this epoch: another host may be about to.
  { when: (w, a) => isAlive(a) && lacksRight(w) !== undefined, does: 'kill', why: lacksRight },
  { when: (w, a) => isUnderOlderGrant(w, a) && !w.moving, does: 'kill', why: 'it runs under an older grant' },
  { when: (w) => w.held === 'void', does: 'kill', why: 'its memory is older than its grant' },

  {
    when: (w, a) => w.deleting && w.hasVolumes === true && a.machine?.state === 'running' && !w.kill,
    does: 'power-off',
    why: 'it is being deleted',
  },
  { when: (w, a) => w.deleting && isAlive(a), does: 'kill', why: 'it is being deleted' },
  // Without the grant, disks that return with their mount would belong to nothing, and never become a recovery point.
  {
    when: (w, a) => isPlacedElsewhere(w) && a.disks === 'lost' && a.isFolderUnknown === true,
    does: 'none',
    why: lacksRight,
  },
  {
    when: (w) => w.deleting && w.hasVolumes === true && isPlacedElsewhere(w),
    does: 'archive-and-release',
    why: lacksRight,
  },
  {
    when: (w, a) => w.deleting && w.hasVolumes === true && a.disks === 'lost',
    does: 'none',
    why: DISKS_LOST,
  },
  { when: (w) => w.deleting && w.hasVolumes === true, does: 'none', why: 'its volumes are being stored' },
  { when: (w) => w.deleting, does: 'remove', why: 'it is being deleted' },
  { when: (w) => w.moving, does: 'none', why: 'it is being moved' },

  // Only a replicated record ends a grant. A promise does not: if its move is cancelled, the guest continues on these disks.
  { when: (w) => isPlacedElsewhere(w), does: 'archive-and-release', why: lacksRight },
  { when: (w) => lacksRight(w) !== undefined, does: 'none', why: lacksRight },

  {
    when: (w) => w.held === 'ours' && w.whyUnconfirmed !== undefined,
    does: 'none',
    why: (w) => w.whyUnconfirmed,
  },
  // Also one that is to stop: it can only shut down while it runs.
  { when: (w) => w.held === 'ours', does: 'wake', why: 'its move is decided' },

  {
    when: (w, a) => w.wanted === 'stopped' && isAlive(a) && w.kill,
    does: 'kill',
    why: 'it is to stop at once',
  },
  { when: (w, a) => w.wanted === 'stopped' && isAlive(a), does: 'power-off', why: 'it is wanted stopped' },

  // New disks would lack all that the guest has written, and their backups would displace the good ones.
  { when: (_, a) => a.disks === 'lost' && !isAlive(a), does: 'none', why: DISKS_LOST },

  { when: (_, a) => a.renewal === 'unfetched', does: 'fetch', why: 'it gets other system disks' },
  { when: (_, a) => a.renewal === 'ready' && isAlive(a), does: 'power-off', why: 'its fleet updates it' },
  { when: (_, a) => a.renewal === 'ready', does: 'renew', why: 'its fleet updates it' },

  // The disks of a stopped VM are made at its next start. Those of a restore are made at once, which records both states as points.
  {
    when: (w, a) => w.wanted === 'stopped' && (w.hasOrigin !== true || a.disks === 'current'),
    does: 'none',
    why: '',
  },

  { when: (_, a) => isAlive(a), does: 'none', why: '' },
  { when: (w) => w.whyUnconfirmed !== undefined, does: 'none', why: (w) => w.whyUnconfirmed },
  { when: (w) => w.wait !== undefined && w.wanted === 'running', does: 'none', why: (w) => w.wait },
  {
    when: (_, a) => a.disks !== 'current' && !a.images,
    does: 'fetch',
    why: 'parts of its images are missing here',
  },
  {
    when: (_, a) => a.disks === 'stale',
    does: 'archive-stale-disks',
    why: 'its disks are older than its last move',
  },
  {
    when: (_, a) => a.disks === 'replaced',
    does: 'archive-stale-disks',
    why: 'it goes back to a recovery point',
  },
  { when: (_, a) => a.disks === 'missing', does: 'prepare', why: 'it has no disks here yet' },
  { when: (_, a) => a.disks === 'incomplete', does: 'prepare', why: 'a disk was added to it' },
  { when: () => true, does: 'start', why: 'it is wanted running' },
]

export function plan(wanted: Wanted, actual: Actual): Operation {
  const { does, why } = RULES.find(({ when }) => when(wanted, actual)) as Rule
  return { kind: does, why: typeof why === 'string' ? why : (why(wanted) ?? '') }
}

/** The name of an operation in `vm plan`, in events and in errors, which scripts read. */
export const publicName = (kind: Operation['kind'] | 'copy'): string =>
  kind === 'archive-stale-disks' ? 'put-away' : kind === 'archive-and-release' ? 'set-aside' : kind

/** Why this host may not run the VM; undefined when it may. */
function lacksRight({ grant, promised, agreed, isReplaced }: Wanted): string | undefined {
  if (grant === undefined) return 'this host holds no grant'
  if (isReplaced === true) return 'a spare has replaced this host, which keeps its disks'
  if (agreed !== undefined && compareEpochs(agreed.epoch, grant) > 0) {
    return agreed.here
      ? `its grant ${printEpoch(agreed.epoch)} is not on disk yet`
      : `it is placed elsewhere under ${printEpoch(agreed.epoch)}`
  }
  if (promised !== undefined && compareEpochs(promised, grant) >= 0)
    return `this host has promised never to run it under ${printEpoch(promised)} again`
  return undefined
}

const isPlacedElsewhere = ({ grant, agreed }: Wanted): boolean =>
  grant !== undefined && agreed !== undefined && !agreed.here && compareEpochs(agreed.epoch, grant) > 0

const isUnderOlderGrant = ({ grant, held }: Wanted, { machine }: Actual): boolean =>
  machine !== undefined &&
  held === undefined &&
  grant !== undefined &&
  compareEpochs(machine.epoch, grant) !== 0

const isAlive = ({ machine }: Actual): boolean => machine !== undefined
