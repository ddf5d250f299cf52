/**
 * Guards read-modify-write changes of a spec against concurrent changes. A merge patch replaces a whole list, so it
 * could undo another command's change.
 */
import { CONFLICT_ATTEMPTS, CONFLICT_PAUSE_MS, isConflict } from '../vm/spec/spec-conflicts.ts'
import { causeOfError, envelopeOf } from './failures.ts'
import type { Session } from './session.ts'

/** Returns the parameters of `vm.set` that make it fail unless the VM still has this spec. */
export const boundTo = async (spec: object): Promise<{ ifDigest: string }> => ({
  ifDigest: (await import('../vm/spec/spec-digest.ts')).digestOf(spec),
})

/**
 * Runs `change`, which reads a spec and sends a patch. Retries it if another command changes the spec between the read
 * and the patch.
 */
export async function retryOnConflict<T>(session: Session, change: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await change()
    } catch (error) {
      const { code } = envelopeOf(error, '')
      if (attempt === CONFLICT_ATTEMPTS || !isConflict(code, causeOfError(error))) throw error
      await session.io.sleep(CONFLICT_PAUSE_MS)
    }
  }
}
