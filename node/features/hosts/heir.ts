/**
 * Takes a sole copy from a host of this site that is leaving (hand-over.ts).
 *
 * Invariant: a drained host confirms nothing, so two hosts that leave together do not count on each other.
 */
import { compareHomes } from '../../../protocols/epoch.ts'
import type { Failure } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { REPLICAS_KEPT_MAX } from '../../../protocols/limits.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { contentOf } from '../../../protocols/points.ts'
import { until } from '../../base/tasks.ts'
import type { Params } from '../../rpc/operations.ts'
import { derived } from '../../state/mesh-index.ts'
import { homeOf, refusesVms } from '../../state/mesh.ts'
import { sleepStateOf, whyResting } from '../../state/sleep.ts'
import type { Context } from '../../toolkit/context.ts'
import { withCurrent } from '../../toolkit/old/logs.ts'
import { suspending } from '../../toolkit/old/bridge.ts'

type Offer = Params<'sleep.inherit'>

/** Well within the timeout of a request. */
const ANSWER_MS = 1_000

type Arrival = { readonly id: string; outcome?: Outcome<unknown>; cancel?: () => void }

/** By the host that leaves, which offers one copy at a time. */
const arrivalsAt = derived((_context: Context) => new Map<PeerId, Arrival>())

export function inheritCb(context: Context, offer: Offer, done: Done<{ isStored: boolean }>): void {
  // This peer may not have applied the drain yet.
  withCurrent(context, isLeaving(context, offer.from) ? [] : ['mesh'], () => take(context, offer, done))
}

const isLeaving = ({ agreement: { mesh, site } }: Context, host: PeerId): boolean =>
  sleepStateOf(site.state, host) === 'leaving' || mesh.state.peers[host]?.draining === true

function take(context: Context, offer: Offer, done: Done<{ isStored: boolean }>): void {
  const { agreement, config } = context
  const { from, what } = offer
  const away =
    refusesVms(agreement.mesh.state, config.identity.peer) ||
    whyResting(agreement.site.state, config.identity.peer)
  if (away) return done(failed({ code: 'USAGE', why: `it ${away}` }))
  if ('point' in what && context.points.holdings.has(what.point.vm, what.point.id))
    return done(ok({ isStored: true }))
  const refusal = refusalOf(context, offer)
  if (refusal !== undefined) return done(failed(refusal))
  const id = 'point' in what ? what.point.id : what.image
  const arrivals = arrivalsAt(context)
  const earlier = arrivals.get(from)
  if (earlier?.id !== id) earlier?.cancel?.()
  const arrival = earlier?.id === id ? earlier : download(context, id, offer)
  arrivals.set(from, arrival)
  until(
    context.ports.clock,
    ANSWER_MS,
    () => arrival.outcome,
    (outcome) => {
      if (outcome !== undefined && arrivals.get(from) === arrival) arrivals.delete(from)
      done(outcome?.ok === false ? outcome : ok({ isStored: outcome !== undefined }))
    },
  )
}

function refusalOf(context: Context, { from, what }: Offer): Failure | undefined {
  const { mesh, site } = context.agreement
  const stale = (of: string, expected: string, found: string): Failure => ({
    code: 'STALE',
    what: of,
    expected,
    found,
  })
  if (!isLeaving(context, from)) return stale('the host', 'leaving', sleepStateOf(site.state, from))
  if (!('point' in what)) return undefined
  const { epoch, name, vm } = what.point
  if (compareHomes(epoch, homeOf(mesh.state, vm).epoch) > 0)
    return stale(`the epoch of ${name}`, 'one that a log has', 'a later one')
  const isFull = context.points.holdings.of(vm).length >= REPLICAS_KEPT_MAX
  return isFull ? { code: 'PEER_BUSY', peer: 'the heir', what: `points of ${name}` } : undefined
}

function download({ points: { holdings }, pull }: Context, id: string, { from, what }: Offer): Arrival {
  const arrival: Arrival = { id }
  const end: Done<unknown> = (outcome) => void (arrival.outcome = outcome)
  const earlier = 'point' in what ? holdings.of(what.point.vm).at(-1)?.point.disks : undefined
  const images =
    'point' in what
      ? contentOf(
          what.point.disks.map((disk, at) => ({ ...disk, like: earlier?.[at]?.image })),
          what.point,
        )
      : [what]
  const transfer = pull(
    { images, holders: [from] },
    () => {},
    (pulled) => {
      if (!pulled.ok || !('point' in what) || holdings.has(what.point.vm, id)) return end(pulled)
      const { keepMs, point, role } = what
      holdings.add({ point, role, ...(keepMs !== undefined && { keepMs }) }, end)
    },
  )
  arrival.cancel = () => transfer.cancel()
  return arrival
}

export const inherit = suspending(inheritCb)
