/** `image prune`, and what a peer that prunes asks others (node/features/images/store/pruning.ts). */
import type { HandlersCb } from '../../toolkit/context.ts'

export const IMAGE_PRUNING = {
  'image.prune'({ retention }, { params, done }) {
    retention.pruning.prune(params, (outcome) => {
      // Before an image is stored again, perhaps in part.
      retention.held.forgetDeleted()
      done(outcome)
    })
  },

  'image.vouch': ({ retention }, { params, done }) => retention.remoteCopies.answer(params.images, done),
} satisfies HandlersCb
