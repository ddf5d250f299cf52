/**
 * Makes a limited site prove that it has the images of a point that it offers. Image ids are no secret, because
 * downloads and the mesh's log name them. A limited site could name another site's image in a point of its own, and
 * this host would then let it fetch that image. So the site must show that it has the manifest, of which the id is only
 * a hash.
 */
import { hash } from 'node:crypto'
import type { ImageId, PeerId } from '../../../protocols/ids.ts'
import { refuse } from '../../../protocols/outcome.ts'
import type { Manifest } from '../../../storage/images/manifest.ts'
import { type Routine, waitFor } from '../../base/routine.ts'
import { isTrusted } from '../../state/access/site-rights.ts'
import { ask } from '../../toolkit/ask.ts'
import type { Point } from '../../../protocols/points.ts'
import { imagesIn } from './host/holdings.ts'
import type { Context, Handlers } from './context.ts'

export const PROOFS = {
  *'point.prove'(context, { params }) {
    return { proofs: yield* proofsOf(context, params.images) }
  },
} satisfies Handlers

/**
 * Fails unless the sender of a recovery point is trusted, belongs to this site, or proves that it has the point's
 * images. Call it after the download and before the point is recorded.
 */
export function* demandProof(context: Context, host: PeerId, point: Point): Routine {
  const { state } = context.agreement.mesh
  const { site } = context.config.identity
  if (isTrusted(state, host) || state.peers[host]?.site === site) return
  const images = [...new Set(imagesIn(point))].filter((image) => context.ports.manifests.has(image))
  const { proofs } = yield* ask(context, host, 'point.prove', { images }, { isPatient: true })
  if ((yield* proofsOf(context, images)).join() !== proofs.join())
    refuse({ code: 'FRAME_INVALID', at: 'point', expected: 'images that its sender has' })
}

function* proofsOf({ ports }: Context, images: readonly ImageId[]): Routine<string[]> {
  const proofs: string[] = []
  for (const image of images) {
    const { hashes } = yield* waitFor<Manifest>((done) => ports.manifests.get(image, done))
    proofs.push(hash('sha256', Buffer.concat([Buffer.from('held'), hashes.tops])))
  }
  return proofs
}
