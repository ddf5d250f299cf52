/** Finds the form in which a VM of a restored site has a place here, so that its disks come back even if it cannot run. */
import { describeFailure, type Failure } from '../../../protocols/errors.ts'
import { refuse } from '../../../protocols/outcome.ts'
import type { Point } from '../../../protocols/points.ts'
import { attempt, type Routine } from '../../base/routine.ts'
import { askHere } from '../../toolkit/ask.ts'
import { UNFINISHED, withMisfit } from '../../vm/restore-bars.ts'
import { MEMORY_MIB_MIN, type VmSpec } from '../../vm/spec/spec.ts'
import { writeSpec } from '../../vm/spec/stored-spec.ts'
import type { Context } from './context.ts'

type Fit = {
  readonly spec: VmSpec
  readonly isParked?: true
  /** The settings that the VM has lost. */
  readonly dropped?: string[]
  /** Why the VM must stay off. */
  readonly misfit?: string
}

/** Returns the first form that a host takes. A stopped VM has its memory set aside too, so the last form has hardly any. */
export function* fitted(context: Context, point: Point, whole: VmSpec): Routine<Fit> {
  function* whyNot({ isParked, spec }: Fit): Routine<Failure | undefined> {
    const origin = { id: point.id, lineage: [] }
    const host = context.config.identity.peer
    const order = { spec: writeSpec(spec), disks: point.disks, origin, host, twinOf: point.vm, isParked }
    const tried = yield* attempt(askHere(context, 'vm.create-from', { ...order, start: false, dryRun: true }))
    if (tried.ok) return undefined
    return tried.failure.code === 'NO_HOST' ? tried.failure : refuse(tried.failure)
  }
  const first = yield* whyNot({ spec: whole })
  if (first === undefined) return { spec: whole }
  const { pool, ...unpooled } = whole
  const inAnyPool = (fit: Fit): Fit[] => {
    const { pool: _, ...spec } = fit.spec
    return pool === undefined ? [fit] : [fit, { ...fit, spec, dropped: [`its pool ${pool}`] }]
  }
  const misfit = describeFailure((pool !== undefined && (yield* whyNot({ spec: unpooled }))) || first)
  const parked = (spec: VmSpec, why: string): Fit => ({
    spec: { ...spec, barred: withMisfit(spec.barred ?? UNFINISHED, why) },
    isParked: true,
    misfit,
  })
  const { cpus, memoryMiB, pluggedCpus: _cpus, pluggedMiB: _memory, ...sizeless } = whole
  const forms = [
    { spec: whole },
    parked(whole, 'no host has all that it needs'),
    parked(
      { ...sizeless, cpus: 1, memoryMiB: MEMORY_MIB_MIN },
      `no host has room for its ${memoryMiB} MiB and ${cpus} CPUs`,
    ),
  ]
  for (const form of forms.flatMap(inAnyPool).slice(1)) if ((yield* whyNot(form)) === undefined) return form
  return refuse(first)
}
