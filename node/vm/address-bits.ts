/**
 * Computes the number of physical address bits that a guest's CPU has from machine layout 3 on. Firmware puts devices
 * at the top of what the CPU claims, and a host with fewer bits cannot reach them. So a guest claims the fewest that
 * hold its memory and its devices: 36, which every host has, up to 28 GiB of memory, or up to 10 GiB with address space
 * for hot-plugged memory. A guest with a PCI device of its host gets more (node/drivers/qemu/layouts/five.ts).
 */
import { memoryMaxMiB } from './growth.ts'
import type { VmSpec } from './spec/spec.ts'
import { MEMORY_SLOTS } from '../../protocols/limits.ts'

/** The address space of 32-bit devices. Up to this much memory may be moved to higher addresses to leave it free. */
const LOW_GIB = 4
/**
 * The size of the address window for 64-bit devices, which follows the memory. UEFI firmware aligns the window to its
 * size.
 */
export const WINDOW_GIB = 32
/**
 * The address range that AMD reserves below 1 TiB. If a guest's addresses would reach it, QEMU puts the guest's memory
 * above it.
 */
const RESERVED_GIB = { from: 1012, until: 1024 }
const GIB_BITS = 30

/** QEMU's CPU models without long mode, for which QEMU refuses a number of address bits. */
const MODELS_OF_32_BITS = /^(486|pentium\d?|athlon|coreduo|n270|kvm32|qemu32)(-v\d+)?$/

/** Returns the number of physical address bits for a guest, or undefined if QEMU chooses the number. */
export function addressBitsOf(spec: VmSpec): number | undefined {
  const { arch, cpuModel, machine = 1 } = spec
  if (machine < 3 || arch === 'arm64' || MODELS_OF_32_BITS.test(cpuModel)) return undefined
  const mostMiB = memoryMaxMiB(spec)
  // QEMU leaves a GiB for the alignment of each slot.
  const memoryMiB = mostMiB === undefined ? spec.memoryMiB : mostMiB + 1_024 * MEMORY_SLOTS
  const topGiB = Math.ceil((memoryMiB / 1024 + LOW_GIB) / WINDOW_GIB) * WINDOW_GIB + WINDOW_GIB
  return GIB_BITS + Math.ceil(Math.log2(topGiB < RESERVED_GIB.from ? topGiB : RESERVED_GIB.until + topGiB))
}
