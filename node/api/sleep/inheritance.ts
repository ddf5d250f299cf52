/**
 * A host that goes to sleep gives another host of its site the images that none of them has, and its recovery points.
 *
 * Invariant: the heir has synced a point before the host deletes its own. Replicas stay on the host as well.
 */
import { compareHomes } from '../../../protocols/epoch.ts'
import { describeFailure, type Failure } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { REPLICAS_KEPT_MAX } from '../../../protocols/limits.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { contentOf } from '../../../protocols/points.ts'
import { oneByOne, until } from '../../base/tasks.ts'
import { allVersions } from '../../images/versions.ts'
import { inOrderFor } from '../../points/replica-targets.ts'
import type { Params } from '../../rpc/operations.ts'
import { homeOf } from '../../state/mesh.ts'
import { isWitness } from '../../state/site.ts'
import { sleepStateOf } from '../../state/sleep.ts'
import type { Context } from '../context.ts'
import { nameOfPeer } from '../lookup.ts'
import { awakePeers } from './site-needs.ts'
import { derived } from '../../state/mesh-index.ts'

type Offer = Params<'sleep.inherit'>
/** `heirs`: in the order in which they are asked. */
type Copy = { readonly name: string; readonly what: Offer['what']; readonly heirs: readonly PeerId[] }

/** Well within the timeout of a request. */
const ANSWER_MS = 1_000

export function findSoleCopies(context: Context, done: (copies: Copy[]) => void): void {
  const {
    agreement,
    config,
    points: { holdings },
    ports,
    retention,
  } = context
  const { hosts, images, vms } = agreement.site.state
  const heirs = awakePeers(context).filter((peer) => peer !== config.identity.peer && !isWitness(hosts[peer]))
  const points = holdings.vms().flatMap((vm) => {
    // Replicas go to the peer that their sender turns to, and are of no use on the VM's own host.
    const others = inOrderFor(vm, heirs).filter((peer) => peer !== vms[vm]?.host)
    const any = [...heirs.filter((peer) => !others.includes(peer)), ...others]
    return holdings.of(vm).flatMap(({ keepMs, point, role, storedMs }): Copy[] => {
      if (role === 'kept') return []
      const left = keepMs !== undefined && { keepMs: Math.max(0, storedMs + keepMs - holdings.uptimeMs()) }
      return [
        {
          name: `the recovery points of ${point.name}`,
          what: { point, role, ...left },
          heirs: role === 'replica' && others.length > 0 ? others : any,
        },
      ]
    })
  })
  const named = allVersions(images).filter(({ image }) => ports.manifests.has(image))
  retention.remoteCopies.find(
    named.map(({ image }) => image),
    heirs,
    (elsewhere) => {
      const rare = named.filter(({ image }) => !elsewhere.has(image))
      retention.remoteCopies.answer(
        rare.map(({ image }) => image),
        (here) => {
          const sole = rare.filter((_, at) => !here.ok || here.value.held[at])
          done([
            ...sole.map(({ bytes, image, name }) => ({
              name: `the image ${name}`,
              what: { image, bytes },
              heirs: inOrderFor(image, heirs),
            })),
            ...points,
          ])
        },
      )
    },
  )
}

/** `done` gets why a copy has found no heir. It is not called once `goesOn` is false. */
export function handOver(
  context: Context,
  goesOn: () => boolean,
  done: (why: string | undefined) => void,
): void {
  const {
    config,
    points: { holdings },
    rpc,
  } = context
  const give = (copy: Copy, next: () => void, fault = 'no other host is awake'): void => {
    const {
      heirs: [heir, ...others],
      name,
      what,
    } = copy
    if (!goesOn()) return
    // It has expired, or has followed its VM.
    if ('point' in what && !holdings.has(what.point.vm, what.point.id)) return next()
    if (heir === undefined) return done(`no other host takes ${name}: ${fault}`)
    rpc.call(heir, 'sleep.inherit', { from: config.identity.peer, what }, (outcome) => {
      if (!outcome.ok)
        give(
          { ...copy, heirs: others },
          next,
          `${nameOfPeer(context, heir)}: ${describeFailure(outcome.failure)}`,
        )
      else if (!outcome.value.isStored) give(copy, next)
      // Otherwise a snapshot that is deleted meanwhile would be back after the wake.
      else if ('point' in what && what.role === 'own')
        holdings.remove(what.point.vm, [what.point], () => next())
      else next()
    })
  }
  findSoleCopies(context, (copies) => oneByOne(copies, give, () => done(undefined)))
}

type Arrival = { readonly id: string; outcome?: Outcome<unknown>; cancel?: () => void }

/** One host of a site leaves at a time, and offers one copy at a time. */
const heirOf = derived((_context: Context): { arrival?: Arrival | undefined } => ({}))

/** The heir's half. */
export function inherit(context: Context, offer: Offer, done: Done<{ isStored: boolean }>): void {
  const [heir, { what }] = [heirOf(context), offer]
  if ('point' in what && context.points.holdings.has(what.point.vm, what.point.id))
    return done(ok({ isStored: true }))
  const refusal = refusalOf(context, offer)
  if (refusal !== undefined) return done(failed(refusal))
  const id = 'point' in what ? what.point.id : what.image
  if (heir.arrival?.id !== id) {
    heir.arrival?.cancel?.()
    heir.arrival = download(context, id, offer)
  }
  const { arrival } = heir
  until(
    context.ports.clock,
    ANSWER_MS,
    () => arrival.outcome,
    (outcome) => {
      if (outcome !== undefined && heir.arrival === arrival) heir.arrival = undefined
      done(outcome?.ok === false ? outcome : ok({ isStored: outcome !== undefined }))
    },
  )
}

function refusalOf(
  { agreement: { mesh, site }, points }: Context,
  { from, what }: Offer,
): Failure | undefined {
  const stale = (of: string, expected: string, found: string): Failure => ({
    code: 'STALE',
    what: of,
    expected,
    found,
  })
  const state = sleepStateOf(site.state, from)
  if (state !== 'leaving') return stale('the host', 'leaving', state)
  if (!('point' in what)) return undefined
  const { epoch, name, vm } = what.point
  if (compareHomes(epoch, homeOf(mesh.state, vm).epoch) > 0)
    return stale(`the epoch of ${name}`, 'one that a log has', 'a later one')
  const isFull = points.holdings.of(vm).length >= REPLICAS_KEPT_MAX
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
