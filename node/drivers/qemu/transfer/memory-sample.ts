/**
 * Reads pages from all over the memory of a running guest, to predict what its move sends. QEMU's monitor prints them as text: its
 * commands that save memory would write the guest's secrets to a file.
 */
import { z } from 'zod'
import { BLOCK_BYTES } from '../../../../storage/images/fingerprint.ts'
import type { Qmp } from '../qmp.ts'
import type { Arch } from '../../../vm/hardware.ts'

/** For a Debian server the prediction is then off by some 7 %. QEMU prints a page in about a millisecond. */
const SAMPLE_PAGES = 1_024
/** Below it are devices, which act when they are read. */
const FIRST_ADDRESS = 1024 ** 2
/** A machine of type q35 with at least `from` bytes has `low` of them below 4 GiB, and the rest above. */
const SPLIT = { from: 0xb000_0000, low: 0x8000_0000, high: 2 ** 32 }
/** One of type virt has all of them from here on. */
const VIRT_ADDRESS = 1024 ** 3
/** Spreads the pages evenly without a rhythm that data could have as well. */
const GOLDEN = (Math.sqrt(5) - 1) / 2
const WORD_BYTES = 8

/** @returns The pages, one after the other. */
export async function sampleMemory(qmp: Qmp, memoryBytes: number, arch?: Arch): Promise<Uint8Array> {
  const pages = Buffer.alloc(SAMPLE_PAGES * BLOCK_BYTES)
  for (let index = 0; index < SAMPLE_PAGES; index++) {
    const line = `xp /${BLOCK_BYTES / WORD_BYTES}gx 0x${addressOf(index, memoryBytes, arch).toString(16)}`
    const text = z.string().parse(await qmp.execute('human-monitor-command', { 'command-line': line }))
    pages.write(text.replaceAll(/^[^:]*:|\s|0x/gm, ''), index * BLOCK_BYTES, BLOCK_BYTES, 'hex')
  }
  // The words were printed with their highest byte first.
  return pages.swap64()
}

export function addressOf(index: number, memoryBytes: number, arch?: Arch): number {
  const place = (index + ((index * GOLDEN) % 1)) / SAMPLE_PAGES
  const offset =
    FIRST_ADDRESS + Math.floor((place * (memoryBytes - FIRST_ADDRESS)) / BLOCK_BYTES) * BLOCK_BYTES
  if (arch === 'arm64') return VIRT_ADDRESS + offset
  return memoryBytes >= SPLIT.from && offset >= SPLIT.low ? offset - SPLIT.low + SPLIT.high : offset
}
