/** `image prune`, and what a peer that prunes asks others (node/images/pruning.ts). */
import type { CallOf } from '../../rpc/operations.ts'
import type { Context } from '../context.ts'

export function pruneImages({ retention }: Context, { params, done }: CallOf<'image.prune'>): void {
  retention.pruning.prune(params, (outcome) => {
    // Before an image is stored again, perhaps in part.
    retention.held.forgetDeleted()
    done(outcome)
  })
}

/** Answers `image.vouch` of another peer. */
export function confirmCopies({ retention }: Context, { params, done }: CallOf<'image.vouch'>): void {
  retention.remoteCopies.answer(params.images, done)
}
