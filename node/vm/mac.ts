/** Derives the MAC address of a NIC whose spec names none. */
import { createHash } from 'node:crypto'
import type { VmId } from '../../protocols/ids.ts'
import type { VmSpec } from './spec/spec.ts'

type Nics = VmSpec['nics']

/**
 * Returns a MAC address that is the same on every host: QEMU's prefix 52:54 (locally administered) and 32 bits derived
 * from the VM's id.
 */
export function macOf(vm: VmId, index: number): string {
  const digest = createHash('sha256').update(`mac ${vm} ${index}`).digest()
  return [
    '52',
    '54',
    ...Array.from(digest.subarray(0, 4), (byte) => byte.toString(16).padStart(2, '0')),
  ].join(':')
}

/** Whether `macOf` may have made the address. Addresses that people choose for QEMU start with 52:54:00. */
export const looksDerived = (mac: string): boolean => /^52:54:(?!00)/.test(mac)

/** Removes a NIC. The later NICs move up, so their derived MAC addresses are written into the spec. */
export function withoutNic(vm: VmId, nics: Nics, removed: number): Nics {
  return nics
    .map((nic, index) => (index > removed ? { ...nic, mac: nic.mac ?? macOf(vm, index) } : nic))
    .toSpliced(removed, 1)
}

/** Gives a NIC another MAC address if a NIC that has moved up still has the address which derives from that position. */
export function withDistinctMacs(vm: VmId, nics: Nics): Nics {
  const written = new Set(nics.map(({ mac }) => mac))
  let spare = nics.length
  return nics.map((nic, index) => {
    if (nic.mac !== undefined || !written.has(macOf(vm, index))) return nic
    while (written.has(macOf(vm, spare))) spare++
    return { ...nic, mac: macOf(vm, spare++) }
  })
}
