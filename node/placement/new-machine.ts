/**
 * Chooses the layout and the CPU model of a new VM whose spec names none: the newest that all hosts of its site have,
 * so that the VM can move to any of them. The choice is written into the spec, and stays when hosts come and go.
 */
import type { Abilities } from '../../protocols/telemetry/messages.ts'
import { BASE_MODEL, CPU_LEVELS, DEFAULT_LEVEL, LEVELS_SINCE_LAYOUT } from '../vm/cpu-levels.ts'
import type { Host } from './filters.ts'
import type { NewSpec, VmSpec } from '../vm/spec/spec.ts'
import { keyOfLayoutTwo } from '../vm/hardware.ts'
import { driverOf, QEMU, isOfProgram } from '../vm/runtimes.ts'

type Layout = NonNullable<VmSpec['machine']>

/** The newest machine layout. Every peer knows it, so a VM with it can move to any site. */
export const LATEST_LAYOUT = 5

export function withMachine({ machine, ...spec }: NewSpec, hosts: readonly Host[]): VmSpec {
  if (isOfProgram(spec)) return { ...spec, cpuModel: BASE_MODEL }
  const all = hosts.filter(hasSay).map(({ published }) => published?.abilities)
  const layout = machine ?? (Math.max(layoutNeededBy(spec), commonLayout(all)) as Layout)
  const hasLevel =
    layout >= LEVELS_SINCE_LAYOUT && all.every((has) => has?.cpuLevels?.includes(DEFAULT_LEVEL))
  const cpuModel =
    spec.cpuModel ??
    (spec.arch === 'arm64' && driverOf(spec) === QEMU ? 'host' : hasLevel ? DEFAULT_LEVEL : BASE_MODEL)
  // Layout 1 is stored by omitting the key, so that older releases can read the spec.
  return layout === 1 ? { ...spec, cpuModel } : { ...spec, cpuModel, machine: layout }
}

/**
 * Whether the host counts for the choice of a new VM's machine layout and CPU model. A host without a hypervisor takes
 * no VM, so its CPU does not matter.
 */
const hasSay = ({ capacity }: Host): boolean => capacity.driver !== 'none'

function layoutNeededBy(spec: NewSpec): Layout {
  const { boot, cpuModel = BASE_MODEL, disks } = spec
  if (CPU_LEVELS.has(cpuModel)) return LEVELS_SINCE_LAYOUT
  return (boot ?? keyOfLayoutTwo(spec)) !== undefined || disks.some(({ media }) => media === 'cdrom') ? 2 : 1
}

/**
 * Returns the newest machine layout that all hosts have. Layouts after the first need a host with a CPU of the level
 * x86-64-v2.
 */
function commonLayout(all: readonly (Abilities | undefined)[]): Layout {
  if (!all.some((has) => has?.v2 === true)) return 1
  const isCommon = (layout: Layout): boolean => all.every((has) => has?.machines.includes(layout))
  return ([LATEST_LAYOUT, 4, 3, 2] as const).find(isCommon) ?? 1
}
