/** Computes the address space that a guest needs for PCI devices of its host, from their attributes in sysfs. Pure. */
import { WINDOW_GIB } from '../../../vm/address-bits.ts'
import type { PciSpace } from '../machine.ts'

/** The attributes `resource` and `iommu/intel-iommu/cap` of a PCI function. A missing attribute is empty. */
export type PciAttributes = Readonly<Record<'resource' | 'iommu', string>>

/** The most address bits that a guest gets. Four levels of page tables hold 48 bits, of which Linux uses 46. */
const BITS_MAX = 46
/** The first lines of `resource` are the function's own BARs. Later lines describe its ROM and its virtual functions. */
const BARS = 6

/** @param devices The functions of each device. */
export function pciSpaceOf(devices: readonly (readonly PciAttributes[])[]): PciSpace {
  const neededGiB = devices.reduce((sum, functions) => sum + gibOf(functions), 0)
  return {
    windowGiB: Math.max(WINDOW_GIB, 2 ** Math.ceil(Math.log2(neededGiB))),
    bitsMax: Math.min(BITS_MAX, ...devices.flat().map(({ iommu }) => bitsOf(iommu))),
  }
}

/**
 * Returns the part of the window that one device takes. Its port is aligned to its largest BAR. So a card with a BAR of
 * 32 GiB and a small BAR takes 64 GiB, and the emulated devices fit into the rest of that.
 */
function gibOf(functions: readonly PciAttributes[]): number {
  const sizes = functions.flatMap(({ resource }) =>
    // The pattern needs no line ends, because sysfs.ts drops control characters.
    [...resource.matchAll(/(0x[\da-f]{16}) (0x[\da-f]{16}) 0x[\da-f]{16}/g)]
      .slice(0, BARS)
      .map(([, first, last]) => (Number(last) - Number(first) + 1) / 1024 ** 3),
  )
  const largest = Math.max(1, ...sizes)
  return largest * (1 + Math.floor(sizes.reduce((sum, size) => sum + size, 0) / largest))
}

/**
 * Returns the address bits of an Intel IOMMU, from the field MGAW of its capability register. Many desktop CPUs have 46
 * bits and an IOMMU with 39, which cannot map a device that the firmware has put higher.
 */
const bitsOf = (capability: string): number =>
  /^[\da-f]+$/.test(capability) ? Number((BigInt(`0x${capability}`) >> 16n) & 0x3fn) + 1 : BITS_MAX
