/**
 * Handles `vm files`. A holder of the recovery point issues a ticket, and sends the listing or the file through the
 * channel that the client opens with that ticket (node/drivers/guest-access/).
 */
import { type Done, refuse, refuseIf } from '../../../protocols/outcome.ts'
import type { Point } from '../../../protocols/points.ts'
import { type Routine, waitFor } from '../../base/routine.ts'
import { READER_KEPT_MS, type Reading } from '../../drivers/point-files.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import { tombstoneOf } from '../../state/site.ts'
import { passTo, SETTLE_MS, withParams } from '../../toolkit/forwarding.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { checkSidecar, ticketFor } from '../vms/access.ts'
import { findPoint, otherHolders } from './catalog.ts'
import type { Context, Handlers } from './context.ts'

/** The longest time for which a reader outlasts its point, whose expiry is not announced. */
const LOOK_MS = 1_000

export const POINT_FILES = {
  *'vm.files'(context, call) {
    const { params } = call
    const heldHere = (vm: string, id?: string): Point | undefined =>
      context.points.holdings.of(vm).find(({ point }) => point.id === id)?.point
    const passed = heldHere(params.name, params.point)
    if (passed !== undefined) return ticketForFiles(context, params, passed)
    const found = yield* findPoint(context, params.name, params)
    const { id, name, vm } = found
    const point = heldHere(vm, id)
    if (point !== undefined) return ticketForFiles(context, params, point)
    const [holder] = otherHolders(context, found)
    if (holder === undefined) refuse({ code: 'NO_POINT', vm: name, which: `named ${id}` })
    return yield* passTo(context, holder, withParams(call, { name: vm, point: id }), SETTLE_MS)
  },
} satisfies Handlers

/** Issues the ticket for reading files of a recovery point whose disks are in this peer's store. */
export function ticketForFiles(
  context: Context,
  params: Params<'vm.files'>,
  point: Point,
): Answer<'vm.files'> {
  const { action, by, filesystem, path, sidecar } = params
  const { name, vm } = point
  const spec = specOf(point)
  checkSidecar(spec, sidecar)
  const { files } = context.ports.drivers.namedIn(point)
  if (files === undefined) refuse({ code: 'UNSUPPORTED', what: 'reading files with the driver of this VM' })
  refuseIf(context.ports.drivers.main.whyNoFiles?.())
  const read = (take: (bytes: Uint8Array) => boolean, end: Done<void>): Reading => {
    let reading: Reading | undefined
    let isCancelled = false
    const standing = standingOf(context, point)
    function* resolveAndRead(): Routine {
      const { disks } = (yield* context.points.resolver.resolve(point)).point
      if (isCancelled) refuse({ code: 'CANCELLED', what: `the reading of ${path}` })
      using _use = context.retention.use(...disks.map(({ image }) => image))
      const order = { name, disks, spec, action, path, filesystem, sidecar }
      yield* waitFor((done) => (reading = files?.(order, take, done)))
    }
    function* dismissAtDeletion(): Routine {
      const hasChanged = (): boolean => standingOf(context, point) !== standing
      if (yield* context.changes.until(READER_KEPT_MS, hasChanged, LOOK_MS)) reading?.dismiss?.()
    }
    const runner = context.bugs.runner('vm files')
    runner.run(resolveAndRead(), (outcome) => {
      if (reading?.dismiss !== undefined) runner.run(dismissAtDeletion())
      end(outcome)
    })
    const cancel = (): void => {
      isCancelled = true
      reading?.cancel()
    }
    return { resume: () => reading?.resume(), cancel }
  }
  return ticketFor(context, { id: vm, name }, by, { kind: 'files', read })
}

/** Returns a text that changes when the point is deleted, and when its VM is deleted or purged. */
function standingOf({ agreement: { mesh, site }, points }: Context, { id, vm }: Point): string {
  const isHeld = points.holdings.of(vm).some(({ point }) => point.id === id)
  return JSON.stringify([isHeld, tombstoneOf(site.state, vm), mesh.state.homes[vm]?.isPurged])
}
