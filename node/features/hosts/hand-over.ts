/**
 * Gives the data that only this host stores (its sole copies) to other hosts of the site, before this host sleeps, is
 * drained or is removed. A receiving host is called an heir (heir.ts).
 *
 * Invariant: the heir has synced a recovery point to disk before this host deletes its own copy. Replicas and kept
 * disks stay on this host as well.
 */
import { describeFailure } from '../../../protocols/errors.ts'
import type { Point } from '../../../protocols/points.ts'
import { attempt, poll, type Routine, suspend } from '../../base/routine.ts'
import { ask, askHere } from '../../toolkit/ask.ts'
import { findVm, nameOfPeer } from '../../toolkit/lookup.ts'
import { imagesIn } from '../points/host/holdings.ts'
import { findSoleCopies, type Kind, type SoleCopy } from './sole-copies.ts'
import type { Context } from './context.ts'

/**
 * For each occasion, the kinds of data that a host hands over to other hosts if it has the only copy. A drain leaves
 * the replicas, because a drained host stays reachable, and copying a whole chain of replicas costs too much for every
 * maintenance.
 */
const KINDS = {
  drain: ['image', 'history'],
  sleep: ['image', 'history', 'passing', 'replica', 'awaited'],
  removal: ['image', 'history', 'replica', 'kept', 'awaited'],
} as const satisfies Record<string, readonly Kind[]>

export type Occasion = keyof typeof KINDS
/** An item of data that only this host stores and that no other host has taken, with the reason. */
export type Left = SoleCopy & { readonly why: string }

/**
 * The timeout for a VM's host to fetch a recovery point. That host does not report why it fetches nothing. Its download
 * continues after the timeout.
 */
const FOLLOW_MS = 600_000
const OFFER_MS = 2_000

export function* findDue(context: Context, occasion: Occasion): Routine<SoleCopy[]> {
  const copies = yield* findSoleCopies(context)
  return copies.filter(({ kind }) => KINDS[occasion].some((each) => each === kind))
}

/**
 * Gives other hosts the data of which this host has the only copies, and returns the copies that no host has taken.
 * Once `goesOn` returns false, all remaining copies are returned as not taken.
 */
export function* handOver(context: Context, occasion: Occasion, goesOn: () => boolean): Routine<Left[]> {
  const left: Left[] = []
  for (const copy of yield* findDue(context, occasion)) {
    const mayFollowVm = occasion === 'removal' && !left.some(({ name }) => name === copy.name)
    const why = yield* give(context, copy, { occasion, goesOn, mayFollowVm })
    if (why !== undefined) left.push({ ...copy, why })
  }
  return left
}

type HandOverOptions = {
  readonly occasion: Occasion
  readonly goesOn: () => boolean
  readonly mayFollowVm: boolean
}

/**
 * Offers data that only this host stores (a sole copy) to the candidate hosts in turn, to each host until it has stored
 * the copy or fails. Returns the reason if no host has stored the copy.
 */
function* give(
  context: Context,
  copy: SoleCopy,
  { goesOn, mayFollowVm, occasion }: HandOverOptions,
): Routine<string | undefined> {
  const { agreement, config, points } = context
  const { peer: self } = config.identity
  const { kind, what } = copy
  const point = what && 'point' in what ? what.point : undefined
  const own = kind === 'history' || kind === 'passing' ? point : undefined
  const heirs = [...copy.heirs]
  let fault = 'no other host of its site is awake and undrained'
  while (goesOn()) {
    if (kind === 'awaited') return 'the VM has started early, and still fetches them from this host'
    if (what === undefined) return 'they are not stored as a recovery point yet'
    // Nothing is left to hand over if the recovery point has expired or has moved to its VM's new host.
    if (point && !points.holdings.has(point.vm, point.id)) return undefined
    // A VM that could not move away keeps its recovery points on this host.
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
      // This host deletes the recovery point that it has handed over. Otherwise a snapshot that is deleted while this
      // host is away would reappear with the host.
      if (own && goesOn()) yield* suspend((resume) => points.holdings.remove(own.vm, [own], () => resume()))
      return undefined
    }
  }
  return 'the host no longer leaves'
}

type What = NonNullable<SoleCopy['what']>

/**
 * Returns the offer with the recovery point as it is stored at present. Since the point was listed for the hand-over,
 * its deltas may have been hashed into whole images and deleted. `step` is left out, because only the VM's host uses
 * it.
 */
function asHeldNow({ points }: Context, what: What): What {
  if (!('point' in what)) return what
  const { step: _step, ...point } = points.holdings.find(what.point)?.point ?? what.point
  return { ...what, point }
}

/**
 * Asks the VM's host to fetch a recovery point, in the same way as snapshots follow a moved VM
 * (node/features/points/host/following.ts). This also works if that host is at another site.
 */
function* sendAfterVm(context: Context, { id, vm }: Point, goesOn: () => boolean): Routine<boolean> {
  const { config, points, ports } = context
  const { peer: self } = config.identity
  const endMs = ports.clock.nowMs() + FOLLOW_MS
  do {
    const found = findVm(context, vm)
    if (found.ok && found.value.host !== self) {
      // A host that already holds the point as a replica neither fetches it again nor asks this host to delete it, so
      // that case is checked first.
      const held = yield* attempt(ask(context, found.value.host, 'point.read', { name: vm, id }))
      const images = held.ok ? imagesIn(held.value) : []
      const copies = yield* context.retention.remoteCopies.confirm(images, [found.value.host])
      if (held.ok && images.every((image) => copies.has(image))) return true
    }
    const offered = yield* attempt(askHere(context, 'point.follow', { name: vm, holder: self, ids: [id] }))
    if (!offered.ok) return false
    if (yield* poll(OFFER_MS, () => !points.holdings.has(vm, id))) return true
  } while (goesOn() && ports.clock.nowMs() < endMs)
  return false
}
