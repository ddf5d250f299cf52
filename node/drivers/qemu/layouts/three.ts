/**
 * Defines machine layout 3, which has the devices of layout 2 at the same addresses. The machine is either identical on
 * every host, or does not start.
 *
 *   the CPU          may be a level (node/vm/cpu-levels.ts). QEMU refuses to start where it would have to drop a feature
 *   address bits     follow from the guest's memory alone
 *   no S3            a guest cannot suspend to memory, where it would hear neither its network nor its power button
 */
import { addressBitsOf } from '../../../vm/address-bits.ts'
import { BASE_MODEL, CPU_LEVELS } from '../../../vm/cpu-levels.ts'
import { layoutTwo } from './two.ts'
import type { MachinePaths, QemuMachine } from '../machine.ts'

export const layoutThree = {
  cpu: (spec: QemuMachine['spec']): string => cpuWith(spec, pinnedBits),

  devices(machine: QemuMachine, paths: MachinePaths): string[] {
    return [
      machine.spec.arch === 'arm64' ? [] : ['-global', 'ICH9-LPC.disable_s3=1'],
      layoutTwo.devices(machine, paths),
    ].flat()
  },
}

/** Returns the value of `-cpu`. `widthOf` gets the least address bits that the guest needs, and returns their options. */
export function cpuWith(spec: QemuMachine['spec'], widthOf: (bits: number) => string[]): string {
  const level = CPU_LEVELS.get(spec.cpuModel)?.map((feature) => `+${feature}`)
  const model = level === undefined ? [layoutTwo.cpu(spec)] : [BASE_MODEL, ...level]
  const bits = addressBitsOf(spec)
  return [...model, 'enforce', ...(bits === undefined ? [] : widthOf(bits))].join(',')
}

/**
 * Without host-phys-bits=off, the models `host` and `max` would use the host's address width under KVM, in spite of
 * phys-bits.
 */
const pinnedBits = (bits: number): string[] => ['host-phys-bits=off', `phys-bits=${bits}`]
