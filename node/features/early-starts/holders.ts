/**
 * The holder's side of an early start. A holder keeps an image for a host until that host has all of it:
 *
 *   early.hold ─▶ kept ──each minute: early.awaited──▶ the host does not wait for it, or has left the mesh ─▶ released
 *
 * The holder asks, so that no lost message or restart of the host can leave a hold behind. A host that does not answer
 * may still need the image.
 */
import { attempt, parallel } from '../../base/routine.ts'
import { isRemoved } from '../../state/mesh.ts'
import { ask } from '../../toolkit/ask.ts'
import type { Loop } from '../../toolkit/loops.ts'
import { isWholeImage } from '../images/store/stored-chunks.ts'
import type { Context, Handlers } from './context.ts'

const ASK_MS = 60_000

export const HOLDERS = {
  *'early.hold'(context, { params: { host, images, name } }) {
    const { points, ports, retention } = context
    using _use = retention.use(...images)
    const held = []
    for (const image of images) {
      if (!ports.manifests.has(image) || !(yield* isWholeImage(ports, image))) continue
      yield* retention.holds.add({ peer: host, image, name })
      held.push({ image, reads: [...points.readOrders.of(image)] })
    }
    return { held }
  },

  *'early.awaited'(context, { params }) {
    const { retention } = context
    // An image that a job or a grant refers to is awaited too, because its early start may be about to begin.
    const awaited = yield* parallel(params.images, function* (image) {
      if (retention.incomplete.has(image)) return image
      return retention.isNeeded(image) && !(yield* isWholeImage(context.ports, image)) ? image : []
    })
    return { images: awaited.flat() }
  },
} satisfies Handlers

export const HOLD_RELEASE: Loop<Context> = {
  name: 'hold-release',
  on: 'every-peer',
  due: ({ retention }) => [...new Set(retention.holds.all().map(({ peer }) => peer))],
  delayMs: ASK_MS,
  *run(context, peer) {
    const { agreement, retention } = context
    const holds = retention.holds.all().filter((hold) => hold.peer === peer)
    for (const hold of holds) {
      const images = [hold.image]
      const answer = isRemoved(agreement.mesh.state, peer)
        ? undefined
        : yield* attempt(ask(context, peer, 'early.awaited', { images }, { timeoutMs: ASK_MS }))
      if (answer?.ok === false) return
      if (answer?.value.images.includes(hold.image) === true) continue
      retention.holds.release(hold)
      retention.discard(images)
    }
  },
}
