/** Derives the MAC address of a NIC whose spec names none. */
import { createHash } from 'node:crypto'
import type { VmId } from '../../protocols/ids.ts'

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
