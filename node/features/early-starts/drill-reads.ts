/** Brings the order in which a drill's guest has read its disks to the peers that hold the original VM's recovery points. */
import type { VmId } from '../../../protocols/ids.ts'
import { attempt, parallel, type Routine } from '../../base/routine.ts'
import { ask } from '../../toolkit/ask.ts'
import { findPoints } from '../points/catalog.ts'
import type { Context, Handlers } from './context.ts'

export const DRILL_READS = {
  'early.reads': ({ ports }, { params }) => ({ disks: ports.drivers.disks.takeReads?.(params.name) ?? [] }),

  'early.keep-reads'({ points }, { params }) {
    points.readOrders.put(params.name, params.disks)
    return {}
  },
} satisfies Handlers

/** Keeps the reads of a drill's clone for the VM `original`. It never fails, because the order only saves time. */
export function* keepReads(context: Context, clone: VmId, original: VmId): Routine {
  yield* attempt(sendReads(context, clone, original))
}

function* sendReads(context: Context, clone: VmId, original: VmId): Routine {
  const host = context.agreement.site.state.vms[clone]?.host
  if (host === undefined) return
  const { disks } = yield* ask(context, host, 'early.reads', { name: clone })
  if (disks.every(({ length }) => length === 0)) return
  const { points } = yield* findPoints(context, original, true)
  const holders = new Set(points.flatMap((point) => point.holders.map(({ peer }) => peer)))
  yield* parallel(holders, (peer) => ask(context, peer, 'early.keep-reads', { name: original, disks }))
}
