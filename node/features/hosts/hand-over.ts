/**
 * A host that sleeps, is emptied or is removed gives its sole copies to other hosts of its site (heir.ts).
 *
 * Invariant: the heir has synced a point before the host deletes its own. Replicas and kept disks stay on the host as well.
 */
import { describeFailure } from '../../../protocols/errors.ts'
import type { Point } from '../../../protocols/points.ts'
import { oneByOne, until } from '../../base/tasks.ts'
import type { Context } from '../../toolkit/context.ts'
import { findVm, nameOfPeer } from '../../toolkit/lookup.ts'
import { findSoleCopies, type Kind, type SoleCopy } from './sole-copies.ts'
import { suspending } from '../../toolkit/old/bridge.ts'

/** What goes on each occasion. A drained host stays reachable, and the replicas of a whole chain are too much for each maintenance. */
const KINDS = {
  drain: ['image', 'history'],
  sleep: ['image', 'history', 'passing', 'replica'],
  removal: ['image', 'history', 'replica', 'kept'],
} as const satisfies Record<string, readonly Kind[]>

export type Occasion = keyof typeof KINDS
/** A copy that has found no heir. */
export type Left = SoleCopy & { readonly why: string }

/** The host of a VM does not report why it fetches no point. Its download goes on after this wait. */
const FOLLOW_MS = 600_000
const OFFER_MS = 2_000

export const findDueCb = (context: Context, occasion: Occasion, done: (copies: SoleCopy[]) => void): void =>
  findSoleCopies(context, (all) =>
    done(all.filter(({ kind }) => KINDS[occasion].some((each) => each === kind))),
  )

/** Once `goesOn` is false, all that remains is left. */
export function handOverCb(
  context: Context,
  occasion: Occasion,
  goesOn: () => boolean,
  done: (left: Left[]) => void,
): void {
  const { agreement, config, points, rpc } = context
  const left: Left[] = []
  const give = (
    copy: SoleCopy,
    next: () => void,
    fault = 'no other host of its site is awake and undrained',
  ): void => {
    const { kind, name, what } = copy
    const [heir, ...others] = copy.heirs
    const leave = (why: string): void => {
      left.push({ ...copy, why })
      next()
    }
    if (!goesOn()) return leave('the host no longer leaves')
    if (what === undefined) return leave('they are not stored as a recovery point yet')
    const point = 'point' in what ? what.point : undefined
    // It has expired, or has followed its VM.
    if (point && !points.holdings.has(point.vm, point.id)) return next()
    const own = kind === 'history' || kind === 'passing' ? point : undefined
    // A VM that could not move keeps its history.
    if (own && occasion === 'drain' && agreement.site.state.vms[own.vm]?.host === config.identity.peer)
      return next()
    if (heir === undefined) {
      if (!own || occasion !== 'removal' || left.some((each) => each.name === name)) return leave(fault)
      return sendAfterVm(context, own, goesOn, (isTaken) => (isTaken ? next() : leave(fault)))
    }
    rpc.call(heir, 'sleep.inherit', { from: config.identity.peer, what }, (outcome) => {
      if (!outcome.ok)
        give(
          { ...copy, heirs: others },
          next,
          `${nameOfPeer(context, heir)}: ${describeFailure(outcome.failure)}`,
        )
      else if (!outcome.value.isStored) give(copy, next)
      // Otherwise a snapshot that is deleted meanwhile would be back with the host.
      else if (own && goesOn()) points.holdings.remove(own.vm, [own], () => next())
      else next()
    })
  }
  findDueCb(context, occasion, (copies) =>
    oneByOne(
      copies,
      (copy, next) => give(copy, next),
      () => done(left),
    ),
  )
}

/** Has the VM's host take a point as it takes snapshots (node/features/points/host/following.ts): it may be of another site, or of an older version. */
function sendAfterVm(
  context: Context,
  { id, vm }: Point,
  goesOn: () => boolean,
  done: (isTaken: boolean) => void,
): void {
  const { config, points, ports, rpc } = context
  const endMs = ports.clock.nowMs() + FOLLOW_MS
  const isTaken = (): boolean => !points.holdings.has(vm, id)
  const offer = (): void =>
    rpc.callLocal('point.follow', { name: vm, holder: config.identity.peer, ids: [id] }, (told) => {
      if (!told.ok) return done(false)
      until(ports.clock, OFFER_MS, isTaken, (is) =>
        is || !goesOn() || ports.clock.nowMs() >= endMs ? done(is) : offerUnlessHeld(),
      )
    })
  // A host that holds the point as a replica does not take it again, and never has it deleted here.
  const offerUnlessHeld = (): void => {
    const found = findVm(context, vm)
    if (!found.ok || found.value.host === config.identity.peer) return offer()
    rpc.call(found.value.host, 'point.read', { name: vm, id }, (held) => (held.ok ? done(true) : offer()))
  }
  offerUnlessHeld()
}

export const findDue = suspending(findDueCb)

export const handOver = suspending(handOverCb)
