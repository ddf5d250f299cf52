/**
 * Encodes the layout of a part of QEMU's stream: which records of pages follow each other, and what stands between
 * them. The records' headers are derived from the layout, so a run of pages at successive addresses takes two bytes.
 *
 *   LayoutWriter: records ─▶ layout + bytes         weave: layout + bytes + pages ─▶ the same part of the stream
 */
import { BLOCK_BYTES } from '../../storage/images/fingerprint.ts'
import { invalidFrame } from './invalid-frame.ts'
import { NumberReader, NumberWriter } from './numbers.ts'
import { PAGES_MAX, RECORD } from './page-stream.ts'

/**
 * The opcodes of a layout, which describes the order of records in QEMU's migration stream. Each opcode is followed by
 * one number, its operand.
 */
const STEP = {
  /** Copies as many bytes as the operand says from the frame's `bytes` section. */
  BYTES: 0,
  /** The next record names its RAM block. The operand is the length of the name, which is in the `bytes` section. */
  BLOCK: 1,
  /** Adds this step's signed operand to the number of the next page of guest memory. */
  SEEK: 2,
  /** A run of pages at successive addresses, like PAGES but all zeros. The operand is the number of pages. */
  ZERO_PAGES: 3,
  PAGES: 4,
} as const

const HEAD_BYTES = 8

export class LayoutWriter {
  readonly #steps = new NumberWriter()
  #parts: Uint8Array[] = []
  #step: number = STEP.BYTES
  #count = 0
  #nextPage = 0
  #streamBytes = 0

  /** The number of bytes of QEMU's migration stream that the layout describes so far. */
  get streamBytes(): number {
    return this.#streamBytes
  }

  bytes(part: Uint8Array): void {
    if (part.length === 0) return
    this.#parts.push(Buffer.from(part))
    this.#run(STEP.BYTES, part.length)
    this.#streamBytes += part.length
  }

  block(name: Uint8Array): void {
    this.#endRun()
    this.#steps.put(STEP.BLOCK)
    this.#steps.put(name.length)
    this.#parts.push(Buffer.from(name))
    this.#streamBytes += 1 + name.length
  }

  zeroPage(page: number): void {
    this.#record(STEP.ZERO_PAGES, page)
    this.#streamBytes += HEAD_BYTES + 1
  }

  page(page: number): void {
    this.#record(STEP.PAGES, page)
    this.#streamBytes += HEAD_BYTES + BLOCK_BYTES
  }

  /** Returns what was written, and resets the writer. */
  take(): { readonly layout: Buffer; readonly bytes: Buffer } {
    this.#endRun()
    const taken = { layout: this.#steps.take(), bytes: Buffer.concat(this.#parts) }
    this.#parts = []
    this.#nextPage = 0
    this.#streamBytes = 0
    return taken
  }

  #record(step: number, page: number): void {
    if (page !== this.#nextPage) {
      this.#endRun()
      this.#steps.put(STEP.SEEK)
      this.#steps.putSigned(page - this.#nextPage)
    }
    this.#run(step, 1)
    this.#nextPage = page + 1
  }

  #run(step: number, count: number): void {
    if (step !== this.#step) this.#endRun()
    this.#step = step
    this.#count += count
  }

  #endRun(): void {
    if (this.#count === 0) return
    this.#steps.put(this.#step)
    this.#steps.put(this.#count)
    this.#count = 0
  }
}

/**
 * Rebuilds a part of QEMU's stream from its layout, bytes and pages.
 *
 * @param streamBytesMax The longest result. A longer part is refused before it takes memory.
 * @throws GodwitError FRAME_INVALID
 */
export function weave(
  {
    layout,
    bytes,
    pages,
  }: { readonly layout: Uint8Array; readonly bytes: Uint8Array; readonly pages: Uint8Array },
  streamBytesMax: number,
): Buffer {
  const steps = new NumberReader(layout)
  const stream = Buffer.allocUnsafe(streamBytesMax)
  let at = 0
  let bytesAt = 0
  let pagesAt = 0
  let nextPage = 0
  let name: Uint8Array | undefined
  const copy = (from: Uint8Array, start: number, length: number): number => {
    if (start + length > from.length || at + length > stream.length) return invalidFrame()
    stream.set(from.subarray(start, start + length), at)
    at += length
    return start + length
  }
  const head = (flags: number): void => {
    if (at + HEAD_BYTES + 1 + (name?.length ?? 0) + 1 > stream.length || nextPage >= PAGES_MAX) invalidFrame()
    at = stream.writeUInt32BE(Math.floor(nextPage / 2 ** 20), at)
    const low = (nextPage % 2 ** 20) * BLOCK_BYTES
    at = stream.writeUInt32BE(low + flags + (name === undefined ? RECORD.CONTINUE : 0), at)
    if (name !== undefined) {
      at = stream.writeUInt8(name.length, at)
      copy(name, 0, name.length)
      name = undefined
    }
    nextPage++
  }
  while (!steps.isAtEnd) {
    const step = steps.next()
    if (step === STEP.SEEK) nextPage += steps.nextSigned()
    else {
      const count = steps.next()
      if (step === STEP.BYTES) bytesAt = copy(bytes, bytesAt, count)
      else if (step === STEP.BLOCK) {
        if (count > 255 || bytesAt + count > bytes.length) invalidFrame()
        name = bytes.subarray(bytesAt, (bytesAt += count))
      } else if (step === STEP.ZERO_PAGES) {
        for (let left = count; left > 0; left--) {
          head(RECORD.ZERO)
          at = stream.writeUInt8(0, at)
        }
      } else if (step === STEP.PAGES) {
        for (let left = count; left > 0; left--) {
          head(RECORD.PAGE)
          pagesAt = copy(pages, pagesAt, BLOCK_BYTES)
        }
      } else invalidFrame()
    }
    if (nextPage < 0) invalidFrame()
  }
  if (bytesAt !== bytes.length || pagesAt !== pages.length) invalidFrame()
  return stream.subarray(0, at)
}
