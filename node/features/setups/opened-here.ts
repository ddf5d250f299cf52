/** Opens a fleet's sealed secrets at this host. */
import { attempt, type Routine, waitFor } from '../../base/routine.ts'
import type { Opened } from '../../reconcile/host-secrets.ts'
import { audienceOf } from '../../vm/user-data/envelope.ts'
import type { Context } from './context.ts'

/**
 * Returns the envelope with this host among its recipients, or undefined if no host that answers can open it. A host that
 * has joined after the sealing is added by another one.
 */
export function* openedHere({ secrets }: Context, envelope: string): Routine<string | undefined> {
  const owner = { name: 'the fleet', project: audienceOf(envelope).project }
  const opened = yield* attempt(waitFor<Opened>((done) => secrets.open(owner, [envelope], done)))
  return opened.ok ? opened.value.envelope : undefined
}
