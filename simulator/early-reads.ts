/**
 * The reads of a simulated guest that has started before its disks have arrived. It reads the first chunks of each disk
 * to boot, and then other missing chunks at random. It stands still while it waits for a chunk, and is reported as
 * paused after MISS_MS, like a real guest.
 */
import type { Incomplete } from '../node/drivers/disks.ts'
import { chunkAt } from '../storage/images/manifest.ts'
import type { SimChunkStore } from './chunk-store.ts'
import type { Disk } from './disks.ts'
import type { Random } from './random.ts'

/** The chunks with which a guest boots. They include its counter, and the chunk that the `chain` scenario checks. */
const BOOT_CHUNKS = 4
export const READ_MS = 100
export const MISS_MS = 5_000

export type Read = { readonly disk: Disk; readonly index: number }

/** Copies the chunks that have arrived into the disks' bases. */
export function takeArrived(disks: readonly Disk[], chunks: SimChunkStore): void {
  for (const { absent, base, frames } of disks)
    for (const index of absent ?? []) {
      const id = chunkAt(base, index) ?? ''
      const frame = chunks.peek(id)
      if (frame === undefined) continue
      frames.set(id, frame)
      absent?.delete(index)
    }
}

/** Returns the reads for which a booting guest has to wait. */
export const bootReads = (disks: readonly Disk[]): Read[] =>
  absentIn(disks).filter(({ index }) => index < BOOT_CHUNKS)

export const absentIn = (disks: readonly Disk[]): Read[] =>
  disks.flatMap((disk) => [...(disk.absent ?? [])].map((index) => ({ disk, index })))

/** Returns the reads that a guest makes next, or none if it reads only chunks that are here. */
export function nextReads(disks: readonly Disk[], random: Random): Read[] {
  const boot = bootReads(disks)
  const absent = absentIn(disks)
  return boot.length > 0 || absent.length === 0 || random.chance(0.8) ? boot : [random.pick(absent)]
}

/** Asks for the chunks of these reads that have not arrived, and returns the reads that still wait. */
export function waitingAmong(reads: readonly Read[], incomplete: Incomplete | undefined): Read[] {
  const waiting = reads.filter(({ disk, index }) => disk.absent?.has(index))
  for (const { disk, index } of waiting) incomplete?.need(disk.base.image, [index])
  return waiting
}
