/** Copies the bars of this site's VMs into the mesh's log, where they outlast the VMs (node/state/bars.ts). */
import { SAFE_DEFAULTS } from '../../../protocols/features.ts'
import { unrecordedBars } from '../../state/bars.ts'
import { catchUp, proposeMesh } from '../../toolkit/logs.ts'
import type { Loop } from '../../toolkit/loops.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import type { Context } from './context.ts'

export const BAR_RECORDS: Loop<Context> = {
  name: 'bar-records',
  on: 'site-leader',
  due: ({ agreement: { mesh, site }, config }) =>
    mesh.level >= SAFE_DEFAULTS && unrecordedBars(mesh.state, site.state, config.identity.site),
  delayMs: 0,
  // The retry is slow, because the mesh's log may be unreachable for hours.
  retryMs: 10_000,
  *run(context, id) {
    // A new leader catches up first, because it would lift a bar that it has not applied yet.
    yield* catchUp(context, 'site')
    const vm = context.agreement.site.state.vms[id]
    if (vm === undefined) return undefined
    const { barred } = specOf(vm)
    yield* proposeMesh(context, { kind: 'vm-bar', vm: id, ...(barred !== undefined && { why: barred }) })
    return { restMs: 1_000 }
  },
}
