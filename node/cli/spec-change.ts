/**
 * Guards read-modify-write changes of a spec against concurrent changes. A merge patch replaces a whole list, so it
 * could undo another command's change.
 */
import { refusesParameter } from '../features/older-peers/command-requests.ts'
import { specChangesFor } from '../vm/rule-changes.ts'
import { CONFLICT_ATTEMPTS, CONFLICT_PAUSE_MS, isConflict } from '../vm/spec-conflicts.ts'
import type { Protection, RuleChange } from '../vm/spec-protection.ts'
import { causeOfError, envelopeOf, unlessOlder } from './failures.ts'
import type { Session } from './session.ts'

/** Returns the parameters of `vm.set` that make it fail unless the VM still has this spec. */
export type Bind = (spec: object) => Promise<{ ifDigest?: string }>

export const boundTo: Bind = async (spec) => ({
  ifDigest: (await import('../vm/spec-digest.ts')).digestOf(spec),
})

/**
 * Runs `change`, which reads a spec and sends a patch. Retries it if another command changes the spec between the read
 * and the patch.
 */
export async function retryOnConflict<T>(session: Session, change: (bind: Bind) => Promise<T>): Promise<T> {
  let bind = boundTo
  for (let attempt = 1; ; attempt++) {
    try {
      return await change(bind)
    } catch (error) {
      const { code, message } = envelopeOf(error, '')
      const isOlderPeer = bind === boundTo && refusesParameter(message, 'ifDigest')
      if (attempt === CONFLICT_ATTEMPTS || !(isOlderPeer || isConflict(code, causeOfError(error))))
        throw error
      if (isOlderPeer) bind = () => Promise.resolve({})
      else await session.io.sleep(CONFLICT_PAUSE_MS)
    }
  }
}

/** Changes a VM's protection rule, and returns the rule in force afterwards. */
export async function changeRule(session: Session, name: string, change: RuleChange): Promise<Protection> {
  const rule = await unlessOlder(session.get('vm.protect', { name, ...change }))
  if (rule !== undefined) return rule
  const id = await retryOnConflict(session, async (bind) => {
    const shown = await session.get('vm.show', { name })
    await session.get('vm.set', { name, changes: specChangesFor(shown, change), ...(await bind(shown.spec)) })
    return shown.vm.id
  })
  return (await session.get('vm.show', { name: id })).protect ?? {}
}
