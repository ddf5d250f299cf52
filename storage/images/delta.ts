/**
 * A delta: the missing blocks of a batch of chunks, concatenated into one zstd frame with a checksum, compressed with a
 * dictionary that both ends hold. A batch is larger than a chunk, because zstd finds more repetitions in a window of
 * megabytes, and the files of one package lie in many chunks.
 *
 * decode(encode(x)) = x with the same dictionary. A frame that is cut, changed or of another size is refused, and so is
 * another dictionary. Checking each chunk against its id catches any remaining error.
 */
import assert from 'node:assert/strict'
import { constants, zstdCompressSync, zstdDecompressSync, type ZstdOptions } from 'node:zlib'
import { GodwitError } from '../../protocols/errors.ts'
import { BATCH_BYTES_MAX, DELTA_WINDOW_LOG_MAX, DICTIONARY_BYTES_MAX } from '../../protocols/limits.ts'

/**
 * Compresses blocks into a delta on the calling thread, which takes 10 ms per MiB at level 3, and 30 to 40 ms at level
 * 9.
 *
 * @param dictionary The contents of the chunks that serve as the dictionary. It may be empty.
 */
export function encodeDelta(
  literals: readonly Uint8Array[],
  level: number,
  dictionary: readonly Uint8Array[],
): Uint8Array {
  const content = Buffer.concat(literals)
  const before = joined(dictionary)
  const windowLog = Math.ceil(Math.log2(Math.max(1024, content.length + before.length)))
  const options: ZstdOptions & { readonly pledgedSrcSize: number } = {
    params: {
      [constants.ZSTD_c_compressionLevel]: level,
      [constants.ZSTD_c_windowLog]: Math.min(DELTA_WINDOW_LOG_MAX, windowLog),
      [constants.ZSTD_c_checksumFlag]: 1,
    },
    pledgedSrcSize: content.length,
    ...(dictionary.length === 0 ? {} : { dictionary: before }),
  }
  return zstdCompressSync(content, options)
}

/**
 * Decompresses a delta whose content has `bytes` bytes.
 * @throws GodwitError FRAME_INVALID, and no other error, whatever the frame is
 */
export function decodeDelta(frame: Uint8Array, bytes: number, dictionary: readonly Uint8Array[]): Uint8Array {
  if (bytes > BATCH_BYTES_MAX) return refuseDelta()
  let content: Uint8Array
  try {
    content = zstdDecompressSync(frame, decoding(bytes, dictionary))
  } catch {
    return refuseDelta()
  }
  return content.length === bytes ? content : refuseDelta()
}

/**
 * Returns the options to decode a delta of `bytes`, at once or as a stream. One byte more is allowed, to detect a frame
 * that is too large.
 */
export const decoding = (bytes: number, dictionary: readonly Uint8Array[]): ZstdOptions => ({
  // The extra byte also keeps the limit above zero, which zlib would ignore.
  maxOutputLength: bytes + 1,
  params: { [constants.ZSTD_d_windowLogMax]: DELTA_WINDOW_LOG_MAX },
  ...(dictionary.length === 0 ? {} : { dictionary: joined(dictionary) }),
})

/**
 * Concatenates chunks into a zstd dictionary. A zero byte comes first, because zstd would parse a buffer that starts
 * with its magic number as a dictionary in its own format.
 */
function joined(dictionary: readonly Uint8Array[]): Uint8Array {
  const all = Buffer.concat([Buffer.of(0), ...dictionary])
  assert(all.length <= DICTIONARY_BYTES_MAX + 1)
  return all
}

export const refuseDelta = (): never => {
  throw new GodwitError({
    code: 'FRAME_INVALID',
    at: 'swarm.delta',
    expected: 'the requested blocks',
  })
}
