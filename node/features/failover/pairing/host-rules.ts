/**
 * Decides what the host of a VM does next for its pair (protocols/pairs.ts). The code is pure, and host.ts performs the
 * steps. The *terms* of a pair are its numbered state in the site's log. The *note* is the host's own record of them on
 * disk.
 *
 * Invariants:
 *   - The host has a lease on disk, and the keeper a fence, before it proposes terms that arm the VM.
 *   - The lease stays until no takeover can follow from those terms. Until then the guest runs only while the standby renews it, keeps its
 *     copy, and is not started again.
 *   - A guest writes without its copy only after `behind` is on the host's disk.
 */
import { isDeepStrictEqual } from 'node:util'
import { compareEpochs, type Epoch } from '../../../../protocols/epoch.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import type { Pair } from '../../../../protocols/pairs.ts'
import type { PairNote } from '../../../../storage/pair-records.ts'
import type { Link } from '../../../drivers/pairing.ts'
import { type Recovering, silentIn } from '../../../state/recovery.ts'
import { because, type Reason } from '../../../../protocols/causes.ts'

export type Sight = {
  readonly vm: VmId
  /** The ownership epoch of this host's grant, the record that entitles it to run the VM. */
  readonly epoch: Epoch
  readonly incarnation: number
  readonly note: PairNote | undefined
  /** The generation of the site's log, as far as this host has applied that log. */
  readonly generation: number
  /**
   * Whether the site's log places the VM on this host under the epoch of its grant. `agreed` is the log's state of the
   * pairing with the standby for that epoch.
   */
  readonly isPlaced: boolean
  readonly agreed: Pair | undefined
  /** The state of the guest's link to the synchronous copy of its disks on the standby, or undefined if no guest runs. */
  readonly link: Link | undefined
  /**
   * The host that should be the VM's standby. `copy` is the id of the synchronous copy of the disks that it should
   * have, and `reserves` says whether the VM's memory should be reserved there.
   */
  readonly standby: PeerId | undefined
  readonly copy: string | undefined
  readonly reserves: boolean
  /**
   * The reason, if any, why the guest should currently run without its synchronous copy. `whyNotArmed` is the reason
   * why it should not be armed for automatic takeover.
   */
  readonly whyAlone: Reason | undefined
  readonly whyNotArmed: Reason | undefined
  /** Whether the standby knows that the VM's synchronous copy has caught up. */
  readonly isSettled: boolean
  /**
   * Whether the guest's keeper process will freeze the guest when the recorded lease ends. `isWaived` means that the
   * standby has promised never to take the VM under that lease.
   */
  readonly isFenced: boolean
  readonly isWaived: boolean
  readonly isInDoubt: boolean
  readonly lacksDisks: boolean
}

export type Step =
  | { readonly kind: 'write'; readonly note: PairNote }
  | { readonly kind: 'propose' | 'ask-waiver' | 'lift-fence' | 'unpair' | 'pair' | 'settle' }

/**
 * Returns the host's next steps in pairing a VM with its standby, which may run in parallel. A write of the host's
 * local record of the pair is always the only step, because all other steps follow from that record.
 */
export function stepsOf(sight: Sight): Step[] {
  if (sight.isInDoubt) return []
  // If the VM's disks are lost, the standby's copy is all that is left. The state of the pairing is left unchanged, so
  // the standby takes over a VM with active automatic failover when the lease ends.
  if (sight.lacksDisks && sight.link === undefined) return []
  const next = nextNote(sight)
  if (next !== undefined) return [{ kind: 'write', note: next }]
  const { note } = sight
  return note === undefined ? [] : STEPS.flatMap(([kind, when]) => (when(note, sight) ? [{ kind }] : []))
}

const STEPS: readonly (readonly [Exclude<Step['kind'], 'write'>, (note: PairNote, s: Sight) => boolean])[] = [
  ['propose', (note, s) => s.isPlaced && !isAgreed(note, s) && (note.state !== 'armed' || s.isFenced)],
  // After a log recovery, the generation that granted the lease may live on elsewhere and commit a takeover. So the
  // standby must waive the lease.
  ['ask-waiver', ({ lease }, s) => lease !== undefined && lease.generation !== s.generation],
  ['lift-fence', ({ lease }, s) => lease === undefined && s.link?.isFenced === true],
  ['unpair', (note, s) => isFree(note) && isLinked(s) && !isLinkWanted(note, s)],
  ['pair', (note, s) => isFree(note) && s.link?.state === 'alone' && isAgreed(note, s) && mayLink(note, s)],
  ['settle', (note, s) => note.state === 'behind' && s.link?.state === 'paired' && isLinkWanted(note, s)],
]

/** Whether a guest may start, or keep running without its synchronous copy. */
export const isFree = (note: PairNote | undefined): boolean =>
  note === undefined || (note.lease === undefined && note.state === 'behind')

/**
 * Returns whether the VM is armed for automatic takeover, or may be about to be, without this host's own record of its
 * pairing with the standby showing it. That happens when this host's data folder was restored from a backup.
 */
export function isForgotten({
  agreed,
  incarnation,
  note,
}: Pick<Sight, 'agreed' | 'incarnation' | 'note'>): boolean {
  if (agreed === undefined || agreed.state === 'behind') return false
  if (note?.incarnation !== incarnation || compareEpochs(note.epoch, agreed.epoch) < 0) return true
  return agreed.state === 'armed' && agreed.n >= note.n && note.lease?.n !== agreed.n
}

/**
 * Returns whether this host's record of the VM's pairing with a standby comes from a backup and the site's log was
 * recovered too, so that both may lack a failover lease. The standby of that lease can take the VM over in the log's
 * older generation until it has presented its grants to the new generation. Any host may be that standby.
 */
export function isInDoubt(
  { incarnation, link, note }: Pick<Sight, 'incarnation' | 'link' | 'note'>,
  site: Recovering,
  self: PeerId,
): boolean {
  const isRestored = note === undefined ? link?.isFenced === true : note.incarnation !== incarnation
  return isRestored && silentIn(site).some((host) => host !== self)
}

export const IN_DOUBT = because(
  'maybe-elsewhere',
  "its host and its site's log were both restored, and a host that has not reported since may have taken it over",
)

/**
 * Returns the next version of this host's record of the VM's standby and lease (the pair record), or undefined if the
 * current record is up to date.
 */
function nextNote(sight: Sight): PairNote | undefined {
  const { agreed, epoch, generation, incarnation, note, standby, vm } = sight
  const n = Math.max(note?.n ?? 0, agreed?.n ?? 0) + 1
  if (agreed?.standby !== undefined && isForgotten(sight)) {
    // A proposal that arms the VM for automatic takeover may still be in flight. Its sequence number would directly
    // follow that of the committed state of the host-standby pair.
    const armed = agreed.state === 'armed' ? agreed.n : agreed.n + 1
    const lease = { epoch, n: armed, generation: agreed.generation, standby: agreed.standby }
    const terms = { state: 'behind', standby: agreed.standby, reserves: agreed.reserves } as const
    return { vm, epoch, n: Math.max(n, armed + 1), ...terms, incarnation, lease }
  }
  const { lease, ...held } = note ?? { lease: undefined }
  if (lease !== undefined && note !== undefined && isReleased(note, lease, sight)) return held as PairNote
  // A record of the VM's pairing with its standby that comes from a restored data folder keeps the folder's old
  // incarnation number until the site's log confirms this host's grant, because the restored grant may lack the log's
  // epoch.
  const known = sight.isPlaced ? incarnation : (note?.incarnation ?? incarnation)
  const terms = { vm, epoch, incarnation: known, ...termsOf(sight) }
  const isOvertaken = note !== undefined && (agreed?.n ?? -1) >= note.n && !isAgreed(note, sight)
  if (!isOvertaken && isDeepStrictEqual({ ...terms, n: note?.n }, held)) return undefined
  const isArming = terms.state === 'armed' && lease === undefined && standby !== undefined
  if (isArming) return { ...terms, n, lease: { epoch, n, generation, standby } }
  // Each state of a host and standby pair has a sequence number, and a lease covers only one number. So a state with a
  // new number cannot stay armed for automatic takeover.
  return { ...terms, n, ...(lease && { lease }), ...(terms.state === 'armed' && { state: 'synced' }) }
}

function termsOf(sight: Sight): Pick<PairNote, 'copy' | 'reserves' | 'standby' | 'state'> {
  const { note, reserves } = sight
  // A guest keeps its standby while it is linked to that standby, or holds a lease from it.
  const { copy, standby } = note !== undefined && (isLinked(sight) || !isFree(note)) ? note : sight
  return { state: stateOf(sight), ...(standby && { standby }), ...(copy && { copy }), reserves }
}

function stateOf(sight: Sight): PairNote['state'] {
  const { generation, link, note } = sight
  if (note === undefined || link?.state !== 'paired' || !isLinkWanted(note, sight)) return 'behind'
  if (note.state === 'behind') return sight.isSettled ? 'synced' : 'behind'
  if (sight.whyNotArmed !== undefined || !sight.reserves) return 'synced'
  if (note.state === 'armed') return note.lease?.generation === generation ? 'armed' : 'synced'
  return note.lease === undefined && !link.isFenced && isAgreed(note, sight) ? 'armed' : 'synced'
}

/**
 * Returns whether a VM's lease can be dropped because no takeover by its standby can follow from it. That the log lacks
 * the entry that enables automatic failover proves nothing, since the entry may be in flight. A later state of the
 * pairing with the standby, or a later epoch, voids that entry.
 */
function isReleased(note: PairNote, lease: NonNullable<PairNote['lease']>, sight: Sight): boolean {
  const { agreed, epoch, generation, isPlaced, isWaived, link } = sight
  const isRestored = note.incarnation !== sight.incarnation
  const isOfThisLog = lease.generation === generation && isPlaced
  const isOutdated = isOfThisLog && compareEpochs(epoch, lease.epoch) > 0
  // A lease of an older epoch is dropped only once its guest has ended. The exception is a lease from a restored data
  // folder, which may be older than the running guest.
  if (isOutdated && (link === undefined || isRestored)) return true
  if (note.state === 'armed') return false
  if (isWaived) return true
  if (!isOfThisLog || isOutdated) return false
  return agreed !== undefined && agreed.n > lease.n && agreed.state !== 'armed'
}

const isAgreed = (note: PairNote, { agreed }: Sight): boolean =>
  agreed?.n === note.n &&
  agreed.state === note.state &&
  agreed.standby === note.standby &&
  agreed.copy === note.copy

const isLinked = ({ link }: Sight): boolean => link !== undefined && link.state !== 'alone'

const mayLink = (note: PairNote, { epoch, standby, whyAlone }: Sight): boolean =>
  whyAlone === undefined &&
  standby !== undefined &&
  note.standby === standby &&
  compareEpochs(note.epoch, epoch) === 0

const isLinkWanted = (note: PairNote, sight: Sight): boolean =>
  mayLink(note, sight) &&
  sight.link?.state !== 'broken' &&
  note.copy !== undefined &&
  note.copy === sight.copy &&
  note.copy === sight.link?.tracks
