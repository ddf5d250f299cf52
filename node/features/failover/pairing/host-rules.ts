/**
 * What the host of a VM does next for its pair (protocols/pairs.ts). Pure: host.ts performs the steps.
 *
 * Invariants:
 *   - The host has a lease on disk, and the keeper a fence, before it proposes terms that arm the VM.
 *   - The lease stays until no take can follow from those terms. Until then the guest runs only while the standby renews it, keeps its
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

export type Sight = {
  readonly vm: VmId
  /** Of this host's grant. */
  readonly epoch: Epoch
  readonly incarnation: number
  readonly note: PairNote | undefined
  /** Of the site's log, as far as this host has applied it. */
  readonly generation: number
  /** Whether that log places the VM here under the epoch of the grant, and its terms for that epoch. */
  readonly isPlaced: boolean
  readonly agreed: Pair | undefined
  /** Undefined without a guest. */
  readonly link: Link | undefined
  /** The host that is to have the copy, the copy that it is to have, and whether the VM's memory is to be reserved there. */
  readonly standby: PeerId | undefined
  readonly copy: string | undefined
  readonly reserves: boolean
  /** Why the guest is to be without its copy now, and why it is not to be armed. */
  readonly whyAlone: string | undefined
  readonly whyNotArmed: string | undefined
  /** The standby knows that the copy has caught up. */
  readonly isSettled: boolean
  /** Of the note's lease: the keeper has its fence; the standby has promised never to take the VM under it. */
  readonly isFenced: boolean
  readonly isWaived: boolean
  readonly isInDoubt: boolean
  readonly lacksDisks: boolean
}

export type Step =
  | { readonly kind: 'write'; readonly note: PairNote }
  | { readonly kind: 'propose' | 'ask-waiver' | 'lift-fence' | 'unpair' | 'pair' | 'settle' }

/** Steps that may be taken side by side. A write comes alone, because all others follow from the note. */
export function stepsOf(sight: Sight): Step[] {
  if (sight.isInDoubt) return []
  // The copy is all that is left of the disks. Its terms stay, so the standby takes an armed VM when the lease ends.
  if (sight.lacksDisks && sight.link === undefined) return []
  const next = nextNote(sight)
  if (next !== undefined) return [{ kind: 'write', note: next }]
  const { note } = sight
  return note === undefined ? [] : STEPS.flatMap(([kind, when]) => (when(note, sight) ? [{ kind }] : []))
}

const STEPS: readonly (readonly [Exclude<Step['kind'], 'write'>, (note: PairNote, s: Sight) => boolean])[] = [
  ['propose', (note, s) => s.isPlaced && !isAgreed(note, s) && (note.state !== 'armed' || s.isFenced)],
  // After a recovery the log of the lease may live on elsewhere, and commit a take.
  ['ask-waiver', ({ lease }, s) => lease !== undefined && lease.generation !== s.generation],
  ['lift-fence', ({ lease }, s) => lease === undefined && s.link?.isFenced === true],
  ['unpair', (note, s) => isFree(note) && isLinked(s) && !isLinkWanted(note, s)],
  ['pair', (note, s) => isFree(note) && s.link?.state === 'alone' && isAgreed(note, s) && mayLink(note, s)],
  ['settle', (note, s) => note.state === 'behind' && s.link?.state === 'paired' && isLinkWanted(note, s)],
]

/** Whether a guest may start, or go on without its copy. */
export const isFree = (note: PairNote | undefined): boolean =>
  note === undefined || (note.lease === undefined && note.state === 'behind')

/** The VM is armed, or may be about to be, and the note does not know: this host's folder was restored from a backup. */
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
 * The note is from a backup and the log was recovered, so both may lack a lease. Its standby can take the VM in the older generation
 * of the log until it has presented its grants to this one, and any host may be that standby.
 */
export function isInDoubt(
  { incarnation, link, note }: Pick<Sight, 'incarnation' | 'link' | 'note'>,
  site: Recovering,
  self: PeerId,
): boolean {
  const isRestored = note === undefined ? link?.isFenced === true : note.incarnation !== incarnation
  return isRestored && silentIn(site).some((host) => host !== self)
}

export const IN_DOUBT =
  "its host and its site's log were both restored, and a host that has not reported since may have taken it over"

/** Undefined while the note is up to date. */
function nextNote(sight: Sight): PairNote | undefined {
  const { agreed, epoch, generation, incarnation, note, standby, vm } = sight
  const n = Math.max(note?.n ?? 0, agreed?.n ?? 0) + 1
  if (agreed?.standby !== undefined && isForgotten(sight)) {
    // Terms that arm follow directly on agreed ones, and may still be on their way.
    const armed = agreed.state === 'armed' ? agreed.n : agreed.n + 1
    const lease = { epoch, n: armed, generation: agreed.generation, standby: agreed.standby }
    const terms = { state: 'behind', standby: agreed.standby, reserves: agreed.reserves } as const
    return { vm, epoch, n: Math.max(n, armed + 1), ...terms, incarnation, lease }
  }
  const { lease, ...held } = note ?? { lease: undefined }
  if (lease !== undefined && note !== undefined && isReleased(note, lease, sight)) return held as PairNote
  // A restored note counts as such until it has met the log, whose epoch the restored grant may lack.
  const known = sight.isPlaced ? incarnation : (note?.incarnation ?? incarnation)
  const terms = { vm, epoch, incarnation: known, ...termsOf(sight) }
  const isOvertaken = note !== undefined && (agreed?.n ?? -1) >= note.n && !isAgreed(note, sight)
  if (!isOvertaken && isDeepStrictEqual({ ...terms, n: note?.n }, held)) return undefined
  const isArming = terms.state === 'armed' && lease === undefined && standby !== undefined
  if (isArming) return { ...terms, n, lease: { epoch, n, generation, standby } }
  // A lease covers the terms of its own number only.
  return { ...terms, n, ...(lease && { lease }), ...(terms.state === 'armed' && { state: 'synced' }) }
}

function termsOf(sight: Sight): Pick<PairNote, 'copy' | 'reserves' | 'standby' | 'state'> {
  const { note, reserves } = sight
  // A guest keeps its standby while it is linked to it, or leased from it.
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

/** A log that lacks the lease's terms proves nothing: they may still be on their way. Later terms, or a later epoch, make them void. */
function isReleased(note: PairNote, lease: NonNullable<PairNote['lease']>, sight: Sight): boolean {
  const { agreed, epoch, generation, isPlaced, isWaived, link } = sight
  const isRestored = note.incarnation !== sight.incarnation
  const isOfThisLog = lease.generation === generation && isPlaced
  const isOutdated = isOfThisLog && compareEpochs(epoch, lease.epoch) > 0
  // The guest of that lease must end first. A restored note may be older than the guest that runs.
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
