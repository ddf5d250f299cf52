/**
 * Checks the commands that are queued for a site. When the site runs such a command, it refuses a VM that is not in the
 * project that the command names.
 */
import { must } from '../../../protocols/outcome.ts'
import type { Routine } from '../../base/routine.ts'
import { commandOf } from '../../features/queue/orders.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import { askHere } from '../../toolkit/ask.ts'
import { changeSpec } from '../../vm/spec/changed-spec.ts'
import { vmSpec } from '../../vm/spec/spec-checks.ts'
import { demand, deny, ownerOf, type Request } from './request.ts'
import { ofSpec } from './image-checks.ts'
import { checkSpec, ownJob } from './vm-checks.ts'

export function ownQueue(request: Request, answer: Answer<'queue.look'>): Answer<'queue.look'> {
  if (answer.waiting === undefined) return answer
  const { detail, jobs, site } = answer.waiting
  demand(request, { project: detail ? ownerOf(detail.spec) : request.rights.project, site })
  for (const job of jobs) ownJob(request, job)
  return answer
}

export function* queued(request: Request<Params<'queue.add'>>): Routine {
  const { context, params: order } = request
  const { images = [], project, site, vm } = order
  const { method, params } = commandOf(order)
  demand(request, order)
  const named = method === 'vm.create' && { images: images.map(({ name }) => name) }
  const answer = yield* askHere(context, 'queue.look', { name: `${site}/${vm}`, ifQueued: false, ...named })
  const { detail, images: found = [] } = ownQueue(request, answer).waiting ?? {}
  for (const { bytes, image, name } of images)
    if (!found.some((each) => each.image === image && each.bytes === bytes))
      deny(request, `image ${name} is not as a catalog has it`, 'the same command again')
  if (method === 'vm.create') checkSpec(request, params.spec, site)
  if (method === 'vm.create') yield* ofSpec({ ...request, params: { spec: params.spec, site } })
  if (method !== 'vm.set') return
  // If the VM's creation is itself still queued, there is no spec to compare with, so the whole change is checked as
  // new.
  const before = detail?.spec ?? vmSpec.parse({ name: vm, project, disks: [{ sizeMiB: 1 }] })
  const { health: _, ...changes } = params.changes
  const spec = must(changeSpec(before, detail ? params.changes : changes))
  checkSpec(request, spec, site, before)
  yield* ofSpec({ ...request, params: { spec, site } }, before)
}
