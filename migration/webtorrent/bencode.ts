/**
 * Replaces the package `bencode` for webtorrent and its dependencies. That package loops endlessly on `l-3:e`, which
 * any peer can send, and takes more memory each time.
 */
import { decode as decodeStrictly, encode } from '../torrent/bencode.ts'

/**
 * Decodes as the package `bencode` does: it accepts text or bytes, returns null for empty input, and ignores what
 * follows the first value.
 */
const decode = (data: Uint8Array | string | null): unknown =>
  data === null || data.length === 0
    ? null
    : decodeStrictly(typeof data === 'string' ? Buffer.from(data) : data, 'a message', true)

const codec = { decode, encode }

export { codec as default, decode, encode }
