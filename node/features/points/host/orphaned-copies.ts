/**
 * Preserves the standby copy of a VM that another site has recovered from an older replica, or that was deleted by
 * force with its volumes. The VM's host may never return, and the newest writes then exist nowhere else. So the standby
 * copy is kept like the disks of that host, and becomes a recovery point (kept-points.ts).
 */
import type { Clock } from '../../../../protocols/clock.ts'
import { printEpoch } from '../../../../protocols/epoch.ts'
import { type Routine, waitFor } from '../../../base/routine.ts'
import type { Drivers } from '../../../drivers/drivers.ts'
import type { Copy } from '../../../drivers/pairing.ts'
import { readBytes, type Stores } from './attachments.ts'

type Ports = Stores & { readonly clock: Clock; readonly drivers: Pick<Drivers, 'disks' | 'pairing'> }

export function* keepCopy(ports: Ports, { atMs, point, vm }: Copy): Routine {
  const { clock, drivers } = ports
  const { epoch, name, spec } = point
  const details = { atMs: clock.wallMs(), content: [], point: { cause: 'kept', epoch, name, spec, atMs } }
  const variables = yield* readBytes(ports, point.variables)
  yield* waitFor((done) => drivers.pairing.copies.promote(vm, variables, done))
  yield* waitFor((done) => drivers.disks.archive(vm, `${printEpoch(epoch)}-copy`, details, done))
}
