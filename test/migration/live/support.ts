/** A guest's stream and disks, and what arrives of them at the other end of a migration stream. */
import { hash } from 'node:crypto'
import type { IncomingStream, OutgoingStream } from '../../../migration/live/migration-stream.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { BLOCK_BYTES } from '../../../storage/images/fingerprint.ts'
import type { Image } from '../swarm/support.ts'
import { head, type Page, part, section } from '../ram/guest-stream.ts'

export const M = '01JZZZZZZZZZZZZZZZZZZZZZZZ'

/** Content that repeats with its number, and compresses to a third. */
export function noise(bytes: number, seed: number): Buffer {
  const content = Buffer.alloc(bytes)
  for (let at = 0; at + 96 <= bytes; at += 96) hash('sha256', `${seed} ${at}`, 'buffer').copy(content, at)
  return content
}

/** The disk that an image stands for. */
export function diskOf(image: Image, unpack: (frame: Uint8Array) => Uint8Array): Buffer {
  const { manifest, frames } = image
  const hashes = manifest.hashes.part(0)
  const disk = Buffer.alloc(manifest.bytes)
  for (let at = 0; at * manifest.chunkBytes < manifest.bytes; at++) {
    const frame = frames.get(hashes.toString('hex', at * 32, (at + 1) * 32))
    if (frame !== undefined) disk.set(unpack(frame), at * manifest.chunkBytes)
  }
  return disk
}

/** Rounds of pages: blocks of the disk, zeros, new ones, and such as were sent before with a few changes. */
export function streamOf(disk: Uint8Array, rounds: number, pagesOfRound: number): Buffer {
  const parts = [head()]
  for (let round = 0; round < rounds; round++) {
    const pages = Array.from({ length: pagesOfRound }, (_, at): Page => {
      const number = round % 2 === 0 ? round * pagesOfRound + at : (round - 1) * pagesOfRound + at
      const block = ((number * 7) % (disk.length / BLOCK_BYTES)) * BLOCK_BYTES
      const content =
        number % 4 === 0
          ? undefined
          : number % 4 === 1
            ? noise(BLOCK_BYTES, number).fill(round, 100, 104)
            : disk.subarray(block, block + BLOCK_BYTES)
      return { block: 'pc.ram', page: number, content }
    })
    parts.push(part(pages, round === rounds - 1))
  }
  parts.push(section(4, 9, noise(50_000, 5)))
  return Buffer.concat(parts)
}

export type Arrived = {
  readonly stream: Uint8Array[]
  readonly disk: Buffer
  readonly calls: string[]
  failure: Failure | undefined
}

/** Takes everything; `refuse`: the call that fails. */
export function receiver(
  disk: Uint8Array,
  before: (call: string) => Promise<void> = () => Promise.resolve(),
): { arrived: Arrived; incoming: IncomingStream } {
  const arrived: Arrived = { stream: [], disk: Buffer.from(disk), calls: [], failure: undefined }
  const take = async (call: string): Promise<void> => {
    if (arrived.calls.at(-1) !== call) arrived.calls.push(call)
    await before(call)
  }
  const incoming: IncomingStream = {
    async memory(piece) {
      await take('memory')
      arrived.stream.push(piece)
    },
    memoryEnded: () => take('ended'),
    async blocks(_, position, content) {
      await take('blocks')
      arrived.disk.set(content, position)
    },
    finish: () => take('finish'),
    failed: (failure) => void (arrived.failure = failure),
  }
  return { arrived, incoming }
}

/** As QEMU and its disks are sent: most of the memory, what has changed on the disk, the rest of the memory. */
export async function send(
  migrationStream: OutgoingStream,
  stream: Uint8Array,
  changed: Uint8Array,
  pieceBytes = 60_000,
): Promise<void> {
  const pause = Math.floor(stream.length * 0.9)
  for (let at = 0; at < pause; at += pieceBytes)
    await migrationStream.memory(stream.subarray(at, Math.min(pause, at + pieceBytes)))
  await migrationStream.blocks(0, 0, changed)
  await migrationStream.memory(stream.subarray(pause))
  await migrationStream.memoryEnded()
  await migrationStream.finish()
}
