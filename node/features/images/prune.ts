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

  /** A drained host confirms no copy. It may have handed the image to the asking peer, and be about to leave. */
  *'image.vouch'({ agreement, config, retention }, { params: { images } }) {
    const { held } = yield* retention.remoteCopies.answer(images)
    const isDrained = agreement.mesh.state.peers[config.identity.peer]?.draining === true
    return { held: held.map((isHeld) => isHeld && !isDrained) }
  },
} satisfies Handlers
