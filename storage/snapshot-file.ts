/**
 * The file format of `raft snapshot save`: a group's state at one index. This file is pure.
 *
 *   8 bytes  GODWITSN
 *   4 bytes  CRC-32 of the rest, big-endian
 *   rest     MessagePack: format, cluster, group, generation, index, term, configuration, savedMs, by, data
 */
import { crc32 } from 'node:zlib'
import { codec } from '../protocols/codec.ts'
import { GodwitError } from '../protocols/errors.ts'
import { CONFIGURATION_BYTES_MAX, SNAPSHOT_BYTES_MAX } from '../protocols/limits.ts'
import { configuration } from '../protocols/raft/configuration.ts'
import { bytes, integer, type Of, record, text } from '../protocols/shape.ts'

const MAGIC = Buffer.from('GODWITSN')
const HEAD = MAGIC.length + 4
const counter = integer(0, 2 ** 52)

const fileShape = record({
  format: integer(1, 1),
  /** The mesh's id: a snapshot is restored only in its own mesh. */
  cluster: text(26),
  group: text(96),
  generation: counter,
  index: counter,
  term: counter,
  configuration,
  savedMs: counter,
  by: text(64),
  /** The group's state, encoded as in a snapshot of its log. */
  data: bytes(SNAPSHOT_BYTES_MAX),
})
export type SnapshotFile = Of<typeof fileShape>
const BODY_BYTES_MAX = SNAPSHOT_BYTES_MAX + CONFIGURATION_BYTES_MAX + 1_024
export const SNAPSHOT_FILE_BYTES_MAX = HEAD + BODY_BYTES_MAX
const body = codec('snapshot file', fileShape, BODY_BYTES_MAX)

export function encodeSnapshotFile(file: SnapshotFile): Uint8Array {
  const rest = body.encode(file)
  const out = Buffer.alloc(HEAD + rest.length)
  MAGIC.copy(out)
  out.writeUInt32BE(crc32(rest), MAGIC.length)
  out.set(rest, HEAD)
  return out
}

/**
 * Decodes a snapshot file.
 * @throws GodwitError DATA_CORRUPT if the file is damaged or is not a snapshot.
 */
export function decodeSnapshotFile(found: Uint8Array, path: string): SnapshotFile {
  const corrupt = (why: string): GodwitError => new GodwitError({ code: 'DATA_CORRUPT', what: path, why })
  const file = Buffer.from(found.buffer, found.byteOffset, found.length)
  if (file.length < HEAD || !file.subarray(0, MAGIC.length).equals(MAGIC))
    throw corrupt('it is no snapshot of a group')
  const rest = file.subarray(HEAD)
  if (file.readUInt32BE(MAGIC.length) !== crc32(rest)) throw corrupt('its checksum does not match')
  try {
    return body.decode(rest)
  } catch {
    throw corrupt('it has no form that this godwit reads')
  }
}
