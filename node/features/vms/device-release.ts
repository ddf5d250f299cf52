/** Releases the devices that were removed from the spec of a VM of this host, once the running guest has given them up. */
import type { Loop } from '../../toolkit/loops.ts'
import { proposeSite } from '../../toolkit/logs.ts'
import type { Context } from './context.ts'
import { releasedBy } from '../../reconcile/held-devices.ts'

export const DEVICE_RELEASE: Loop<Context> = {
  name: 'device-release',
  on: 'every-peer',
  due: ({ agreement, config }) =>
    Object.values(agreement.site.state.vms)
      .filter(({ host, releasing }) => releasing !== undefined && host === config.identity.peer)
      .map(({ id }) => id),
  delayMs: 0,
  retryMs: 2_000,
  *run(context, vm) {
    const devices = releasedBy(context.agreement.site.state.vms[vm]!, context.vms)
    if (devices.length > 0) yield* proposeSite(context, { kind: 'vm-release', vm, devices })
    return { restMs: 2_000 }
  },
}
