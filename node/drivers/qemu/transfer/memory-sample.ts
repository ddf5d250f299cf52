/**
 * Reads pages from all over the memory of a running guest, to predict what its move sends. QEMU's monitor prints them as text: its
 * commands that save memory would write the guest's secrets to a file.
 */
import { z } from 'zod'
import { BLOCK_BYTES } from '../../../../storage/images/fingerprint.ts'
import type { Qmp } from '../qmp.ts'
import type { Arch } from '../../../vm/hardware.ts'

/**
 * The number of sampled pages. With it the predicted size of a Debian server's migration is off by about 7 %. QEMU
 * prints a page in one to five milliseconds.
 */
const SAMPLE_PAGES = 1_024
/**
 * The sampled pages of a guest are read in several passes over its whole memory. Each number is the first sampled page
 * of one pass.
 */
const PASSES = [0, 1]
/** A slow or busy host begins no second pass of sampling the guest's memory after this time, because an operator waits. */
const SAMPLE_MS = 1_000
/**
 * The number of requests for guest memory pages in flight, so that QEMU's monitor prints the next page while the peer
 * parses the previous page.
 */
const PAGES_AT_ONCE = 4
/**
 * The lowest address of the guest's memory that is sampled. Devices are mapped below it, and reading them has side
 * effects.
 */
const FIRST_ADDRESS = 1024 ** 2
/** A machine of type q35 with at least `from` bytes has `low` of them below 4 GiB, and the rest above. */
const SPLIT = { from: 0xb000_0000, low: 0x8000_0000, high: 2 ** 32 }
/** The address at which the contiguous RAM of a machine of type virt begins. */
const VIRT_ADDRESS = 1024 ** 3
/** The golden ratio spreads the sampled pages evenly, without a fixed stride that the data could share. */
const GOLDEN = (Math.sqrt(5) - 1) / 2
const WORD_BYTES = 8

/** Returns sampled pages of a guest's memory, concatenated in the order of their addresses. */
export async function sampleMemory(
  qmp: Qmp,
  memoryBytes: number,
  arch?: Arch,
  limitMs = SAMPLE_MS,
): Promise<Uint8Array> {
  const endMs = performance.now() + limitMs
  const pages = Array.from({ length: SAMPLE_PAGES }, (): Uint8Array => new Uint8Array())
  for (const first of PASSES) {
    const indexes = pages.keys().filter((index) => index % PASSES.length === first)
    const readPages = async (): Promise<void> => {
      for (const index of indexes) pages[index] = await readPage(qmp, addressOf(index, memoryBytes, arch))
    }
    await Promise.all(Array.from({ length: PAGES_AT_ONCE }, readPages))
    if (performance.now() >= endMs) break
  }
  return Buffer.concat(pages)
}

async function readPage(qmp: Qmp, address: number): Promise<Uint8Array> {
  const line = `xp /${BLOCK_BYTES / WORD_BYTES}gx 0x${address.toString(16)}`
  const text = z.string().parse(await qmp.execute('human-monitor-command', { 'command-line': line }))
  const page = Buffer.alloc(BLOCK_BYTES)
  page.write(text.replaceAll(/\s*^[^:]*: 0x| 0x/gm, ''), 'hex')
  // QEMU's monitor prints each 64-bit word with its highest byte first.
  return page.swap64()
}

export function addressOf(index: number, memoryBytes: number, arch?: Arch): number {
  const place = (index + ((index * GOLDEN) % 1)) / SAMPLE_PAGES
  const offset =
    FIRST_ADDRESS + Math.floor((place * (memoryBytes - FIRST_ADDRESS)) / BLOCK_BYTES) * BLOCK_BYTES
  if (arch === 'arm64') return VIRT_ADDRESS + offset
  return memoryBytes >= SPLIT.from && offset >= SPLIT.low ? offset - SPLIT.low + SPLIT.high : offset
}
