/**
 * Handles `image prune`, and answers a pruning peer that asks which images this peer holds
 * (node/features/images/store/pruning.ts).
 */
import type { Handlers } from './context.ts'

export const IMAGE_PRUNING = {
  *'image.prune'({ retention }, { params }) {
    try {
      return yield* retention.pruning.prune(params)
    } finally {
      // The cached chunk counts of deleted images are dropped, because such an image may be stored again, perhaps only
      // in part.
      retention.held.forgetDeleted()
    }
  },

  'image.vouch': ({ retention }, { params }) => retention.remoteCopies.answer(params.images),
} satisfies Handlers
