/**
 * Reads and makes frames of incompressible content without zstd: such bytes are stored in raw blocks (RFC 8878, 3.1.1),
 * so they need no decoder, no second buffer and no thread.
 */
const MAGIC = 0x28b52ffd
const BLOCK_BYTES_MAX = 128 * 1024
/**
 * The fields of zstd's frame header descriptor: the form of the content size, the single-segment flag, and a mask for
 * the reserved bit, checksum and dictionary, which this file does not handle.
 */
const SIZE_FORM_SHIFT = 6
const SINGLE_SEGMENT = 0x20
const NOT_OURS = 0x0f
/** The limit on a frame's window, 128 MiB, which is zstd's own default limit. */
const WINDOW_LOG_MAX = 27

/**
 * Returns the content as views into `frame`, if all its blocks are raw and add up to `chunkBytes`. Returns `undefined`
 * for any other frame, which zstd must then decode. It never accepts a frame that zstd would refuse.
 */
export function rawBlocks(frame: Uint8Array, chunkBytes: number): Uint8Array[] | undefined {
  const bytes = Buffer.from(frame.buffer, frame.byteOffset, frame.length)
  const head = headOf(bytes)
  if (head?.contentBytes !== chunkBytes) return undefined
  const blockMax = Math.min(BLOCK_BYTES_MAX, head.windowBytes)
  const blocks: Uint8Array[] = []
  let content = 0
  for (let at = head.length; at + 3 <= bytes.length;) {
    const block = bytes.readUIntLE(at, 3)
    const isLast = (block & 1) === 1
    const type = (block >> 1) & 3
    const length = block >> 3
    at += 3
    if (type !== 0 || length > blockMax || at + length > bytes.length) return undefined
    blocks.push(frame.subarray(at, at + length))
    at += length
    content += length
    if (isLast) return at === bytes.length && content === chunkBytes ? blocks : undefined
  }
  return undefined
}

/** Wraps content in a zstd frame without compressing it. The frame has a buffer of its own. */
export function rawFrame(content: Uint8Array): Uint8Array {
  const frame = Buffer.allocUnsafeSlow(9 + content.length + 3 * Math.ceil(content.length / BLOCK_BYTES_MAX))
  let at = frame.writeUInt32BE(MAGIC)
  at = frame.writeUInt8((2 << SIZE_FORM_SHIFT) | SINGLE_SEGMENT, at)
  at = frame.writeUInt32LE(content.length, at)
  for (let from = 0; from < content.length; from += BLOCK_BYTES_MAX) {
    const block = content.subarray(from, from + BLOCK_BYTES_MAX)
    at = frame.writeUIntLE((block.length << 3) | Number(from + block.length === content.length), at, 3)
    frame.set(block, at)
    at += block.length
  }
  return frame
}

type Head = { readonly length: number; readonly windowBytes: number; readonly contentBytes: number }

/** Reads a header whose content size takes one, two or four bytes. */
function headOf(bytes: Buffer): Head | undefined {
  if (bytes.length < 10 || bytes.readUInt32BE(0) !== MAGIC) return undefined
  const form = bytes.readUInt8(4)
  if ((form & NOT_OURS) !== 0) return undefined
  const isSingle = (form & SINGLE_SEGMENT) !== 0
  const sizeAt = isSingle ? 5 : 6
  const [sizeBytes, add] = sizeForm(form >> SIZE_FORM_SHIFT, isSingle)
  if (sizeBytes === 0) return undefined
  const contentBytes = bytes.readUIntLE(sizeAt, sizeBytes) + add
  const length = sizeAt + sizeBytes
  if (isSingle) return { length, windowBytes: contentBytes, contentBytes }
  const window = bytes.readUInt8(5)
  const log = 10 + (window >> 3)
  if (log >= WINDOW_LOG_MAX) return undefined
  return { length, windowBytes: 2 ** log * (1 + (window & 7) / 8), contentBytes }
}

/** Returns the length of the content size field, and the offset that is added to its value. */
function sizeForm(form: number, isSingle: boolean): readonly [bytes: number, add: number] {
  if (form === 0) return [isSingle ? 1 : 0, 0]
  if (form === 1) return [2, 256]
  return form === 2 ? [4, 0] : [0, 0]
}
