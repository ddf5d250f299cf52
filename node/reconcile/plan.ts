/**
 * Compares the desired and the actual state of a VM on this host, and returns the next operation. The function is pure:
 * `vm plan` prints the result, actions.ts performs it. There is one operation at a time, and the next comparison sees
 * its effect.
 *
 * Invariant: `start` and `wake` are returned only under a confirmed grant of this host that no promise and no higher
 * epoch has ended.
 */
import { compareEpochs, type Epoch, printEpoch } from '../../protocols/epoch.ts'
import { areOutOfReach, type DiskMatch, DISKS_LOST } from '../vm/disk-state.ts'
import { because, type Cause, type Reason } from '../../protocols/causes.ts'

/** The VM's desired state, and this host's right to run it. */
export type Wanted = {
  readonly wanted: 'running' | 'stopped'
  /** The ownership epoch in this host's grant, or undefined if it has no grant. */
  readonly grant: Epoch | undefined
  /** The epoch under which this host has promised never to run the VM again. */
  readonly promised: Epoch | undefined
  /** The highest epoch in any replicated record, and whether that record names this host. */
  readonly agreed: { readonly epoch: Epoch; readonly here: boolean } | undefined
  /** Whether a spare host has replaced this host, which then receives no more of its site's log. */
  readonly isReplaced?: boolean | undefined
  readonly deleting: boolean
  /**
   * Whether the VM has volumes. They outlive a deleted VM, so its disks stay until the volumes are stored
   * (node/features/volumes/host-volumes.ts).
   */
  readonly hasVolumes?: boolean
  /**
   * Whether a move controls the guest, which it does from the guest's stop until the VM is offered or the move is
   * cancelled.
   */
  readonly moving: boolean
  /**
   * The fate of a machine that holds a guest's memory: it `waits` while its move is undecided, is `ours` if it is to
   * run here, and is `void` if it is useless.
   */
  readonly held?: 'waits' | 'ours' | 'void' | undefined
  /**
   * Why the VM's grant may be outdated: it came with a replaced data folder, which may have lost this host's promise
   * not to run the VM again.
   */
  readonly whyUnconfirmed?: string | undefined
  /** Why a VM that is being deleted must keep its grant for now: another site could still take it over. */
  readonly whyLeased?: Reason | undefined
  /** Whether the VM's files here are the leftovers of a cancelled move, and this host has no grant. */
  readonly abandoned?: boolean
  /** Whether the VM's disks are to be made from a recovery point, or updated by its fleet. */
  readonly hasOrigin?: boolean
  /** Whether to stop the guest without a shutdown. */
  readonly kill: boolean
  /**
   * The reason why a start must wait: for a VM that this VM depends on, for an operator, or for the backoff after a
   * failure.
   */
  readonly wait: Reason | undefined
}

/** The VM's actual state on this host. */
export type Actual = {
  readonly machine: { readonly state: 'running' | 'paused' | 'held'; readonly epoch: Epoch } | undefined
  /** How the disks on this host compare with the disks that the grant names. */
  readonly disks: DiskMatch
  /** Whether this host has every chunk of the images in the VM's grant. */
  readonly images: boolean
  /**
   * Set if the grant has a fleet's disk update that is not applied yet. `ready` means that the update's images are
   * here.
   */
  readonly renewal?: 'unfetched' | 'ready' | undefined
}

export type Operation = {
  readonly kind:
    /** Ends the guest at once. */
    | 'kill'
    /** Shuts the guest down. */
    | 'power-off'
    /** Fetches the images of the VM's disks. */
    | 'fetch'
    /** Sets the VM's stale disks aside and keeps them. This host's grant stays. */
    | 'archive-stale-disks'
    /** Makes the missing disks from their images. */
    | 'prepare'
    /** Makes a snapshot, and replaces the system disks. */
    | 'renew'
    | 'start'
    /** Resumes a guest whose memory is held here after a move. */
    | 'wake'
    /** Deletes the VM's grant, and its disks unless the deletion can be undone. */
    | 'remove'
    /** Deletes the leftovers of a cancelled move. */
    | 'clear'
    /** Archives the VM's disks on this host, and ends the host's grant. */
    | 'archive-and-release'
    | 'none'
  /** The reason, as text for operators. It is empty when nothing is left to do. */
  readonly why: string
  readonly cause?: Cause
}

type Rule = {
  readonly when: (wanted: Wanted, actual: Actual) => boolean
  readonly does: Operation['kind']
  readonly why: string | Reason | ((wanted: Wanted) => string | Reason | undefined)
}

const unconfirmed = ({ whyUnconfirmed = '' }: Wanted): Reason => because('maybe-elsewhere', whyUnconfirmed)

/** The rules are read from the top, and the first row that applies gives the result. */
const RULES: readonly Rule[] = [
  {
    when: (w) => w.abandoned === true && w.grant === undefined,
    does: 'clear',
    why: 'its move to this host was cancelled',
  },
  { when: (w) => w.held === 'waits', does: 'none', why: 'it is held until its move is decided' },

  // Kill a guest that this host may not run, or not under its epoch, because another host may be about to run it.
  { when: (w, a) => isAlive(a) && lacksRight(w) !== undefined, does: 'kill', why: lacksRight },
  { when: (w, a) => isUnderOlderGrant(w, a) && !w.moving, does: 'kill', why: 'it runs under an older grant' },
  { when: (w) => w.held === 'void', does: 'kill', why: 'its memory is older than its grant' },

  {
    when: (w, a) => w.deleting && w.hasVolumes === true && a.machine?.state === 'running' && !w.kill,
    does: 'power-off',
    why: 'it is being deleted',
  },
  { when: (w, a) => w.deleting && isAlive(a), does: 'kill', why: 'it is being deleted' },
  { when: (w) => w.whyLeased !== undefined && !isPlacedElsewhere(w), does: 'none', why: (w) => w.whyLeased },
  // Keep the grant while the folder of disks is missing. Without the grant, disks that return with their mount would
  // belong to nothing, and never become a recovery point.
  {
    when: (w, a) => isPlacedElsewhere(w) && a.disks === 'unknown',
    does: 'none',
    why: lacksRight,
  },
  {
    when: (w) => w.deleting && w.hasVolumes === true && isPlacedElsewhere(w),
    does: 'archive-and-release',
    why: lacksRight,
  },
  {
    when: (w, a) => w.deleting && w.hasVolumes === true && areOutOfReach(a.disks),
    does: 'none',
    why: DISKS_LOST,
  },
  { when: (w) => w.deleting && w.hasVolumes === true, does: 'none', why: 'its volumes are being stored' },
  { when: (w) => w.deleting, does: 'remove', why: 'it is being deleted' },
  { when: (w) => w.moving, does: 'none', why: 'it is being moved' },

  // Only a replicated record ends this host's grant. The host's promise during a move not to run the VM again does not,
  // because the guest continues on these disks if the move is cancelled.
  { when: (w) => isPlacedElsewhere(w), does: 'archive-and-release', why: lacksRight },
  { when: (w) => lacksRight(w) !== undefined, does: 'none', why: lacksRight },

  {
    when: (w) => w.held === 'ours' && w.whyUnconfirmed !== undefined,
    does: 'none',
    why: unconfirmed,
  },
  // A guest that is to stop is woken too, because it can shut down only while it runs.
  { when: (w) => w.held === 'ours', does: 'wake', why: 'its move is decided' },

  {
    when: (w, a) => w.wanted === 'stopped' && isAlive(a) && w.kill,
    does: 'kill',
    why: 'it is to stop at once',
  },
  { when: (w, a) => w.wanted === 'stopped' && isAlive(a), does: 'power-off', why: 'a stop was requested' },

  // Lost disks are not recreated. New disks would lack all that the guest has written, and their backups would displace
  // the good backups.
  { when: (_, a) => areOutOfReach(a.disks) && !isAlive(a), does: 'none', why: DISKS_LOST },

  { when: (_, a) => a.renewal === 'unfetched', does: 'fetch', why: 'it gets other system disks' },
  { when: (_, a) => a.renewal === 'ready' && isAlive(a), does: 'power-off', why: 'its fleet updates it' },
  { when: (_, a) => a.renewal === 'ready', does: 'renew', why: 'its fleet updates it' },

  // The disks of a stopped VM are made at its next start. After a restore they are made at once, which records the old
  // and the new state as recovery points.
  {
    when: (w, a) => w.wanted === 'stopped' && (w.hasOrigin !== true || a.disks === 'current'),
    does: 'none',
    why: '',
  },

  { when: (_, a) => isAlive(a), does: 'none', why: '' },
  { when: (w) => w.whyUnconfirmed !== undefined, does: 'none', why: unconfirmed },
  { when: (w) => w.wait !== undefined && w.wanted === 'running', does: 'none', why: (w) => w.wait },
  {
    when: (_, a) => a.disks !== 'current' && !a.images,
    does: 'fetch',
    why: 'its host gathers the data for its disks',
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
  { when: () => true, does: 'start', why: 'a start was requested' },
]

export function plan(wanted: Wanted, actual: Actual): Operation {
  const { does, why } = RULES.find(({ when }) => when(wanted, actual)) as Rule
  const reason = typeof why === 'function' ? (why(wanted) ?? '') : why
  return typeof reason === 'string' ? { kind: does, why: reason } : { kind: does, ...reason }
}

/** Returns the name of an operation in `vm plan`, in events and in errors, which scripts read. */
export const publicName = (kind: Operation['kind'] | 'copy'): string =>
  kind === 'archive-stale-disks' ? 'put-away' : kind === 'archive-and-release' ? 'set-aside' : kind

/** Returns why this host may not run the VM, or undefined if it may. */
function lacksRight({ grant, promised, agreed, isReplaced }: Wanted): string | undefined {
  if (grant === undefined) return 'this host holds no grant'
  if (isReplaced === true) return 'a spare has replaced this host, which keeps its disks'
  if (agreed !== undefined && compareEpochs(agreed.epoch, grant) > 0) {
    return agreed.here
      ? `its grant ${printEpoch(agreed.epoch)} is not on disk yet`
      : `it is placed elsewhere under ${printEpoch(agreed.epoch)}`
  }
  if (promised !== undefined && compareEpochs(promised, grant) >= 0)
    return 'this host has offered it to the destination of a move, and waits for the outcome'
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
