/**
 * Says what a VM would lose with its host, and with its site. Lists, metrics, the status page and the console show this
 * answer. The best copy outside the host or site decides:
 *
 *   nothing    a standby is in sync, or a replica has the last state of a VM that is off
 *   since      what was written after the newest replica or scheduled backup, from which the VM would come back
 *   unknown    the holders of all such copies are silent, a repository may or may not be there, or no report is current
 *   whole      there is no such copy
 *
 * Invariant: a copy counts only if its holder has confirmed it, is a peer of the mesh, and answers.
 */
import { isInSync } from './copy-advice.ts'
import type { ConfirmedCopy, VmMarks } from '../vm-marks.ts'

export const LOSS_KINDS = ['nothing', 'since', 'unknown', 'whole'] as const

/** `at` is the time of the state from which the VM would come back, and `from` the kind of that copy. */
export type Loss = {
  readonly kind: (typeof LOSS_KINDS)[number]
  readonly at?: string | undefined
  readonly from?: 'standby' | ConfirmedCopy['kind'] | undefined
  /** Whether that copy had the VM's last state when its host last reported. */
  readonly wasCurrent?: boolean | undefined
}

/** A peer as the viewer sees it. */
export type Holder = { readonly site: string; readonly answers: boolean }

type Vm = Pick<VmMarks, 'copies' | 'copy' | 'safeAt'> & {
  readonly hostId: string
  readonly site: string
  readonly state: string
  readonly stale: boolean
}

/** @param holderOf Returns a peer by its id or its name at the VM's site, or undefined if it is not in the mesh. */
export function lossesOf(vm: Vm, holderOf: (peer: string) => Holder | undefined): { host: Loss; site: Loss } {
  const { copies = [], copy, hostId, site, stale } = vm
  // The host of an earlier release reports the time of a replica without its holder.
  const isReported = vm.state !== 'unknown' && (vm.copies !== undefined || vm.safeAt === undefined)
  const best = (isInside: (id: string, holder: Holder) => boolean, others: readonly Loss[]): Loss => {
    const losses = copies.flatMap((each) => lossWith(each, holderOf(each.holder), isInside, stale))
    return [...others, ...losses].toSorted(byLoss)[0] ?? { kind: isReported ? 'whole' : 'unknown' }
  }
  const isSafe = isInSync(copy) && !stale && holderOf(copy?.at ?? '')?.answers === true
  // A standby that is not known to be in sync, such as that of a stopped VM, may have any earlier state.
  const standby: Loss[] =
    copy === undefined ? [] : [isSafe ? { kind: 'nothing', from: 'standby' } : { kind: 'unknown' }]
  return { host: best((id) => id === hostId, standby), site: best((_, holder) => holder.site === site, []) }
}

/** Returns the loss if a VM came back from this copy, or nothing if the copy would be gone too. */
function lossWith(
  { atMs, holder: id, isCurrent, isRemote, isUnconfirmed, kind: from }: ConfirmedCopy,
  holder: Holder | undefined,
  isInside: (id: string, holder: Holder) => boolean,
  isStale: boolean,
): Loss[] {
  if (isUnconfirmed === true) return [{ kind: 'unknown' }]
  const since: Loss = { kind: 'since', at: new Date(atMs).toISOString(), from }
  if (isRemote === true) return [since]
  // The folder of a backup may be a disk of its writer, or a share of another machine.
  if (holder === undefined || isInside(id, holder)) return from === 'backup' ? [{ kind: 'unknown' }] : []
  if (!holder.answers) return [{ kind: 'unknown' }]
  // A VM may have run again since its host last reported.
  return [isCurrent === true ? { ...since, kind: isStale ? 'since' : 'nothing', wasCurrent: true } : since]
}

const byLoss = (a: Loss, b: Loss): number =>
  LOSS_KINDS.indexOf(a.kind) - LOSS_KINDS.indexOf(b.kind) ||
  Date.parse(b.at ?? '') - Date.parse(a.at ?? '') ||
  0

type Losses = ReturnType<typeof lossesOf>

/** Returns the time of the newest replica whose holder is still a peer of the mesh. */
export function safeAtOf(
  { copies, safeAt }: Vm,
  holderOf: (peer: string) => Holder | undefined,
): string | undefined {
  if (copies === undefined) return safeAt
  const times = copies.flatMap(({ atMs, holder, kind }) =>
    kind === 'replica' && holderOf(holder) ? atMs : [],
  )
  return times.length === 0 ? undefined : new Date(Math.max(...times)).toISOString()
}

/** Returns the time of the newest replica that counts. */
export const replicaAt = (losses: Losses | undefined): string | undefined =>
  Object.values(losses ?? {}).find(({ from }) => from === 'replica')?.at

/** Returns the writes that a VM loses if it comes back from its point of `pointMs`, up to the time `heardMs` of its last report. */
export function lostMsFrom(losses: Losses | undefined, pointMs: number, heardMs: number): number {
  const isLast = Object.values(losses ?? {}).some(
    ({ at, wasCurrent }) => wasCurrent && Date.parse(at ?? '') === pointMs,
  )
  // A guest has run on after a point that is newer than its last report, too.
  return isLast ? 0 : Math.max(1_000, Math.round(heardMs - pointMs))
}

/** Returns the seconds of writes that a loss costs: Infinity for the whole VM, and NaN if that is unknown. */
export function lostSeconds({ at, kind }: Loss, nowMs: number): number {
  const since = Math.max(0, nowMs - Date.parse(at ?? '')) / 1_000
  return { nothing: 0, since, unknown: NaN, whole: Infinity }[kind]
}

/** Returns the words for a loss. `span` words a number of milliseconds. */
export function describeLoss(loss: Loss, nowMs: number, span: (ms: number) => string): string {
  if (loss.kind === 'since') return `the last ${span(1_000 * lostSeconds(loss, nowMs))} of writes`
  return { nothing: 'nothing', unknown: 'an unknown amount', whole: 'the whole VM' }[loss.kind]
}
