/**
 * A host that sleeps, is emptied or is removed gives its sole copies to other hosts of its site (heir.ts).
 *
 * Invariant: the heir has synced a point before the host deletes its own. Replicas and kept disks stay on the host as well.
 */
import { describeFailure } from '../../../protocols/errors.ts'
import type { Point } from '../../../protocols/points.ts'
import { attempt, poll, type Routine, suspend } from '../../base/routine.ts'
import { ask, askHere } from '../../toolkit/ask.ts'
import { findVm, nameOfPeer } from '../../toolkit/lookup.ts'
import { findSoleCopies, type Kind, type SoleCopy } from './sole-copies.ts'
import type { Context } from './context.ts'

/** The kinds of sole copies that a host hands over on each occasion. A drained host stays reachable, and the replicas of a whole chain are too much for each maintenance. */
const KINDS = {
  drain: ['image', 'history'],
  sleep: ['image', 'history', 'passing', 'replica'],
  removal: ['image', 'history', 'replica', 'kept'],
} as const satisfies Record<string, readonly Kind[]>

export type Occasion = keyof typeof KINDS
/** A sole copy that has found no heir. */
export type Left = SoleCopy & { readonly why: string }

/** The host of a VM does not report why it fetches no point. Its download goes on after this wait. */
const FOLLOW_MS = 600_000
const OFFER_MS = 2_000

export function* findDue(context: Context, occasion: Occasion): Routine<SoleCopy[]> {
  const copies = yield* findSoleCopies(context)
  return copies.filter(({ kind }) => KINDS[occasion].some((each) => each === kind))
}

/** Returns the sole copies that no host has taken. Once `goesOn` is false, those are all that remain. */
export function* handOver(context: Context, occasion: Occasion, goesOn: () => boolean): Routine<Left[]> {
  const left: Left[] = []
  for (const copy of yield* findDue(context, occasion)) {
    const mayFollowVm = occasion === 'removal' && !left.some(({ name }) => name === copy.name)
    const why = yield* give(context, copy, { occasion, goesOn, mayFollowVm })
    if (why !== undefined) left.push({ ...copy, why })
  }
  return left
}

type Terms = { readonly occasion: Occasion; readonly goesOn: () => boolean; readonly mayFollowVm: boolean }

/** Asks the heirs in turn, each until it has stored the sole copy or fails. Returns why the copy is left, if it is. */
function* give(
  context: Context,
  copy: SoleCopy,
  { goesOn, mayFollowVm, occasion }: Terms,
): Routine<string | undefined> {
  const { agreement, config, points } = context
  const { peer: self } = config.identity
  const { kind, what } = copy
  const point = what && 'point' in what ? what.point : undefined
  const own = kind === 'history' || kind === 'passing' ? point : undefined
  const heirs = [...copy.heirs]
  let fault = 'no other host of its site is awake and undrained'
  while (goesOn()) {
    if (what === undefined) return 'they are not stored as a recovery point yet'
    // The point has expired, or has followed its VM.
    if (point && !points.holdings.has(point.vm, point.id)) return undefined
    // A VM that could not move keeps its history.
    if (own && occasion === 'drain' && agreement.site.state.vms[own.vm]?.host === self) return undefined
    const [heir] = heirs
    if (heir === undefined)
      return own && mayFollowVm && (yield* sendAfterVm(context, own, goesOn)) ? undefined : fault
    const answer = yield* attempt(
      ask(context, heir, 'sleep.inherit', { from: self, what: asHeldNow(context, what) }),
    )
    if (!answer.ok) {
      fault = `${nameOfPeer(context, heir)}: ${describeFailure(answer.failure)}`
      heirs.shift()
    } else if (answer.value.isStored) {
      // Otherwise a snapshot that is deleted meanwhile would be back with the host.
      if (own && goesOn()) yield* suspend((resume) => points.holdings.remove(own.vm, [own], () => resume()))
      return undefined
    }
  }
  return 'the host no longer leaves'
}

type What = NonNullable<SoleCopy['what']>

/** A point may have been resolved since it was listed, and its deltas may be gone. Only the VM's host has a use for its step. */
function asHeldNow({ points }: Context, what: What): What {
  if (!('point' in what)) return what
  const { step: _step, ...point } = points.holdings.find(what.point)?.point ?? what.point
  return { ...what, point }
}

/** Has the VM's host take a point as it takes snapshots (node/features/points/host/following.ts): it may be of another site, or of an older version. */
function* sendAfterVm(context: Context, { id, vm }: Point, goesOn: () => boolean): Routine<boolean> {
  const { config, points, ports } = context
  const { peer: self } = config.identity
  const endMs = ports.clock.nowMs() + FOLLOW_MS
  do {
    const found = findVm(context, vm)
    if (found.ok && found.value.host !== self) {
      // A host that holds the point as a replica does not take it again, and never has it deleted here.
      const held = yield* attempt(ask(context, found.value.host, 'point.read', { name: vm, id }))
      if (held.ok) return true
    }
    const offered = yield* attempt(askHere(context, 'point.follow', { name: vm, holder: self, ids: [id] }))
    if (!offered.ok) return false
    if (yield* poll(OFFER_MS, () => !points.holdings.has(vm, id))) return true
  } while (goesOn() && ports.clock.nowMs() < endMs)
  return false
}
