/**
 * The bits of physical address that a guest's CPU has from machine layout 3 on. Firmware puts devices at the top of what the CPU
 * claims, and a host with fewer bits cannot reach them. So a guest claims the fewest that hold its memory and its devices: 36, which
 * every host has, up to 28 GiB of memory, or 10 GiB and the room to grow.
 */
import { memoryMaxMiB } from './growth.ts'
import type { VmSpec } from './spec.ts'
import { MEMORY_SLOTS } from '../../protocols/limits.ts'

/** The addresses of 32-bit devices, for which as much memory may be moved up. */
const LOW_GIB = 4
/** The window of 64-bit devices follows the memory. UEFI firmware aligns it to its size. */
const WINDOW_GIB = 32
/** AMD reserves the addresses from here to 1 TiB, so QEMU puts the memory of a guest that would reach them after that. */
const RESERVED_GIB = { from: 1012, until: 1024 }
const GIB_BITS = 30

/** QEMU's models without long mode, for which it refuses a number of bits. */
const MODELS_OF_32_BITS = /^(486|pentium\d?|athlon|coreduo|n270|kvm32|qemu32)(-v\d+)?$/

/** Undefined where QEMU chooses. */
export function addressBitsOf(spec: VmSpec): number | undefined {
  const { arch, cpuModel, machine = 1 } = spec
  if (machine < 3 || arch === 'arm64' || MODELS_OF_32_BITS.test(cpuModel)) return undefined
  const mostMiB = memoryMaxMiB(spec)
  // QEMU leaves a GiB for the alignment of each slot.
  const memoryMiB = mostMiB === undefined ? spec.memoryMiB : mostMiB + 1_024 * MEMORY_SLOTS
  const topGiB = Math.ceil((memoryMiB / 1024 + LOW_GIB) / WINDOW_GIB) * WINDOW_GIB + WINDOW_GIB
  return GIB_BITS + Math.ceil(Math.log2(topGiB < RESERVED_GIB.from ? topGiB : RESERVED_GIB.until + topGiB))
}
