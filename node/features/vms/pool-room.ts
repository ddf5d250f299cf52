/** Refuses a change of pool for which the pool lacks the room, before the guest is stopped for it. */
import { refuse } from '../../../protocols/outcome.ts'
import { attempt, type Routine, waitFor } from '../../base/routine.ts'
import type { SiteVm } from '../../state/site.ts'
import { ask } from '../../toolkit/ask.ts'
import type { Context } from './context.ts'

/** An operator waits for the host's answer. */
const ANSWER_MS = 10_000

/**
 * Runs on the VM's host. The log counts the sizes of disks, but only the host knows what else takes the room of a pool. It is no
 * reason to refuse that the next pool is away, because the VM then starts in its present pool, unless that one is away too.
 */
export function* checkPoolRoom({ ports }: Context, { id, name }: SiteVm, pool: string | undefined): Routine {
  const { checkPoolChange } = ports.drivers.disks
  if (checkPoolChange === undefined) return
  const checked = yield* attempt(waitFor((done) => checkPoolChange(id, name, pool, done)))
  const cannotStay = ports.drivers.disks.unknownFolder?.(id) !== undefined
  if (!checked.ok && (checked.failure.code === 'QUOTA' || cannotStay)) refuse(checked.failure)
}

/** A host that does not answer, or has an older version, is not a reason to refuse: `vm restart` asks again. */
export function* askForPoolRoom(context: Context, { host, id }: SiteVm, pool: string | undefined): Routine {
  const params = { name: id, ...(pool !== undefined && { pool }) }
  const answer = yield* attempt(ask(context, host, 'vm.pool-room', params, { timeoutMs: ANSWER_MS }))
  if (!answer.ok && answer.failure.code === 'QUOTA') refuse(answer.failure)
}
