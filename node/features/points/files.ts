/** `vm files`: a holder of the point gives a ticket, and sends the list or the file through the channel that follows (node/drivers/guest-access/). */
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import type { Point } from '../../../protocols/points.ts'
import type { Reading } from '../../drivers/point-files.ts'
import type { CallOfCb } from '../../rpc/operations.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { ticketFor } from '../vms/access.ts'
import { choose, findPointsCb } from './catalog.ts'
import { SETTLE_MS } from '../../toolkit/old/forwarding.ts'

export const POINT_FILES = {
  'vm.files'(context, call) {
    const { done, params } = call
    const own = (vm: string, id?: string): Point | undefined =>
      context.points.holdings.of(vm).find(({ point }) => point.id === id)?.point
    const passed = own(params.name, params.point)
    if (passed !== undefined) return admit(context, call, passed)
    findPointsCb(context, params.name, false, (found) => {
      const chosen = found.ok ? choose(found.value, params) : found
      if (!chosen.ok) return done(chosen)
      const { holders, id, name, vm } = chosen.value
      const point = own(vm, id)
      if (point !== undefined) return admit(context, call, point)
      const holder = holders.find(({ peer }) => peer !== context.config.identity.peer)
      if (holder === undefined) return done(failed({ code: 'NO_POINT', vm: name, which: `named ${id}` }))
      context.rpc.forward(holder.peer, { ...call, params: { ...params, name: vm, point: id } }, SETTLE_MS)
    })
  },
} satisfies HandlersCb

function admit(context: Context, { done, params }: CallOfCb<'vm.files'>, point: Point): void {
  const { action, by, filesystem, path } = params
  const { disks, name, vm } = point
  const { files } = context.ports.drivers.namedIn(point)
  if (files === undefined)
    return done(failed({ code: 'UNSUPPORTED', what: 'reading files with the driver of this VM' }))
  const read = (take: (bytes: Uint8Array) => boolean, end: Done<void>): Reading => {
    const uses = disks.map(({ image }) => context.retention.use(image))
    return files({ name, disks, action, path, filesystem }, take, (outcome) => {
      for (const each of uses) each.release()
      end(outcome)
    })
  }
  done(ok(ticketFor(context, { id: vm, name }, by, { kind: 'files', read })))
}
