/** `image prune`, and what a peer that prunes asks others (node/features/images/store/pruning.ts). */
import { waitFor } from '../../base/routine.ts'
import type { Answer } from '../../rpc/operations.ts'
import type { Handlers } from './context.ts'

export const IMAGE_PRUNING = {
  *'image.prune'({ retention }, { params }) {
    try {
      return yield* waitFor<Answer<'image.prune'>>((done) => retention.pruning.prune(params, done))
    } finally {
      // A deleted image may be stored again, perhaps in part, and must then be counted again.
      retention.held.forgetDeleted()
    }
  },

  'image.vouch': ({ retention }, { params }) =>
    waitFor<Answer<'image.vouch'>>((done) => retention.remoteCopies.answer(params.images, done)),
} satisfies Handlers
