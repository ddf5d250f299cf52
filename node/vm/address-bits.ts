/**
 * The bits of physical address that a guest's CPU has from machine layout 3 on. Firmware puts devices at the top of what the CPU
 * claims, and a host with fewer bits cannot reach them. So a guest claims the fewest that hold its memory and its devices: 36, which
 * every host has, up to 28 GiB of memory.
 */
import type { VmSpec } from './spec.ts'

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
export function addressBitsOf({ arch, cpuModel, machine = 1, memoryMiB }: VmSpec): number | undefined {
  if (machine < 3 || arch === 'arm64' || MODELS_OF_32_BITS.test(cpuModel)) return undefined
  const topGiB = Math.ceil((memoryMiB / 1024 + LOW_GIB) / WINDOW_GIB) * WINDOW_GIB + WINDOW_GIB
  return GIB_BITS + Math.ceil(Math.log2(topGiB < RESERVED_GIB.from ? topGiB : RESERVED_GIB.until + topGiB))
}
