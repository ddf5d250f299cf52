/** Checks that a pool has the space for a VM's disks, before the guest is stopped to move them there. */
import { refuse } from '../../../protocols/outcome.ts'
import { attempt, type Routine, waitFor } from '../../base/routine.ts'
import type { SiteVm } from '../../state/site.ts'
import { ask } from '../../toolkit/ask.ts'
import type { Context } from './context.ts'
import { lookUpDisks } from '../../drivers/disks.ts'

/** The timeout for the host's answer, for which an operator waits. */
const ANSWER_MS = 10_000

/**
 * Fails if the new pool lacks the space for a VM's disks. Runs on the VM's host: the log counts the sizes of disks, but
 * only the host knows what else fills a pool. An unavailable new pool is accepted, because the VM then starts in its
 * current pool, unless that pool is unavailable too.
 * @param takesRoom Whether deleted VMs are given up now. Otherwise their room only counts as free.
 */
export function* checkPoolRoom(
  context: Context,
  vm: SiteVm,
  pool: string | undefined,
  takesRoom = false,
): Routine {
  const { ports, retention } = context
  const { id, name } = vm
  const { checkPoolChange } = ports.drivers.disks
  if (checkPoolChange === undefined) return
  const checked = yield* attempt(waitFor((done) => checkPoolChange(id, name, pool, done)))
  const helping = checked.ok ? undefined : yield* retention.deletedRoom.poolThatHelps(checked.failure)
  if (helping !== undefined && !takesRoom) return
  if (helping !== undefined && (yield* retention.deletedRoom.giveUpOldest(helping)))
    return yield* checkPoolRoom(context, vm, pool, takesRoom)
  const cannotStay = lookUpDisks(ports.drivers.disks, id) === 'unknown'
  if (!checked.ok && (checked.failure.code === 'QUOTA' || cannotStay)) refuse(checked.failure)
}

/**
 * Asks the VM's host whether a pool has enough space. A host that does not answer causes no
 * refusal, because `vm restart` checks again.
 */
export function* askForPoolRoom(context: Context, { host, id }: SiteVm, pool: string | undefined): Routine {
  const params = { name: id, ...(pool !== undefined && { pool }) }
  const answer = yield* attempt(ask(context, host, 'vm.pool-room', params, { timeoutMs: ANSWER_MS }))
  if (!answer.ok && answer.failure.code === 'QUOTA') refuse(answer.failure)
}
