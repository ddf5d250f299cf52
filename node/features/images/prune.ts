/** `image prune`, and what a peer that prunes asks others (node/features/images/store/pruning.ts). */
import type { Handlers } from './context.ts'

export const IMAGE_PRUNING = {
  *'image.prune'({ retention }, { params }) {
    try {
      return yield* retention.pruning.prune(params)
    } finally {
      // A deleted image may be stored again, perhaps in part, and must then be counted again.
      retention.held.forgetDeleted()
    }
  },

  'image.vouch': ({ retention }, { params }) => retention.remoteCopies.answer(params.images),
} satisfies Handlers
