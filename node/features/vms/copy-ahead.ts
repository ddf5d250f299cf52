/** Lets `vm restart` copy a VM's bases to its new pool before the guest is stopped. */
import { refuse } from '../../../protocols/outcome.ts'
import { attempt, type Routine, waitFor, within } from '../../base/routine.ts'
import type { SiteVm } from '../../state/site.ts'
import type { Context } from './context.ts'

/** The time for which one request waits for the copy. A command repeats it until its own timeout (node/cli/waits/long-request.ts). */
export const COPY_MS = 60_000

/**
 * Waits until a running VM's data is in its new pool, except for the last changes. A failure of the copy is ignored,
 * because the start tries again, and otherwise leaves the VM in its old pool.
 */
export function* copyAhead({ ports, vms }: Context, { id, name }: SiteVm): Routine {
  const { upkeep } = ports.drivers.disks
  if (upkeep === undefined || !vms.hasGuest(id)) return
  if (yield* within(COPY_MS, attempt(waitFor((done) => upkeep.copyAhead(id, done))))) return
  refuse({
    code: 'TIMEOUT',
    what: `the copy of ${name} to its new pool, which goes on while the guest runs,`,
    afterMs: COPY_MS,
    next: `godwit vm restart ${name} --timeout 1h`,
  })
}
