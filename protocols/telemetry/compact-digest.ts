/**
 * Digests as they cross the mesh from feature level COMPACT_DIGESTS on. The content is deflated, with the names of its fields and the id of
 * the author as a dictionary, so that a site of one host takes a quarter of the bytes. Peers forward it without looking inside: most
 * digests are replaced before anybody reads them.
 *
 * The dictionary is part of the wire format.
 */
import { deflateRawSync, inflateRawSync } from 'node:zlib'
import { codec } from '../codec.ts'
import { GodwitError } from '../errors.ts'
import { siteId, type PeerId } from '../ids.ts'
import { DIGEST_MS_MAX, GOSSIP_BYTES_MAX } from '../limits.ts'
import { boolean, bytes, integer, optional, record } from '../shape.ts'
import { content, type Digest } from './messages.ts'

export const compactDigest = codec(
  'compact digest',
  record({
    life: integer(0, 2 ** 48),
    sequence: integer(0, 2 ** 53 - 1),
    /** The author's wall clock at the time of sending. */
    wallMs: integer(0, 2 ** 53 - 1),
    site: siteId,
    /** The Raft term in which the author leads the site's group. */
    term: integer(0, 2 ** 53 - 1),
    /**
     * Whether the site's group has no leader, so that this peer publishes for the site. Such a digest counts as newer
     * than any from the leader of the same term.
     */
    leaderless: optional(boolean),
    /** The site's next digest follows within about this time, if nothing changes. */
    everyMs: integer(0, DIGEST_MS_MAX),
    /** Whether the site has stopped publishing periodically, so that its next digest comes only after a change. */
    quiet: optional(boolean),
    /** The other fields of a digest, as deflated MessagePack. */
    content: bytes(GOSSIP_BYTES_MAX),
  }),
  GOSSIP_BYTES_MAX,
)
export type CompactDigest = ReturnType<typeof compactDigest.decode>

/**
 * The common strings for the compression dictionary, which holds them as MessagePack writes them: the length and the
 * characters. The most frequent strings come last.
 */
const TEXTS =
  'failed moving paused starting stopping fetching unknown stopped growthBytes fullMs daily diskTrend loss alerts ' +
  'versions peers peersAlive cpus memoryMiB memoryCommittedMiB vmsTotal vmsRunning ' +
  'links site rttMs sentBytesPerS receivedBytesPerS mostBytesPerS ' +
  'vms id name host hostName epoch 1.1 wanted running state running cpus memoryMiB ' +
  'hosts id driver kvm cpus memoryMiB vms version cpuLoad memoryUsed diskFreeBytes diskTotalBytes'
const texts = Buffer.concat(
  TEXTS.split(' ').map((text) => Buffer.from([0xa0 + text.length, ...Buffer.from(text)])),
)
const dictionaryOf = (author: PeerId): Buffer => Buffer.concat([texts, Buffer.from(author)])

export function pack({ author, ...digest }: Digest, everyMs: number, quiet = false): Uint8Array {
  const { life, sequence, site, term, wallMs = 0 } = digest
  const packed = deflateRawSync(content.encode(digest), { dictionary: dictionaryOf(author) })
  return compactDigest.encode({
    life,
    sequence,
    wallMs,
    site,
    term,
    everyMs,
    ...(quiet && { quiet }),
    ...(digest.missing !== undefined && { leaderless: true }),
    content: new Uint8Array(packed),
  })
}

/**
 * Decompresses a compact digest into a full digest.
 * @throws GodwitError FRAME_INVALID
 */
export function unpack(compact: CompactDigest, author: PeerId): Digest {
  const { life, sequence, site, term, wallMs } = compact
  return { author, life, sequence, wallMs, site, term, ...content.decode(inflate(compact.content, author)) }
}

function inflate(packed: Uint8Array, author: PeerId): Uint8Array {
  try {
    return inflateRawSync(packed, { dictionary: dictionaryOf(author), maxOutputLength: GOSSIP_BYTES_MAX })
  } catch (cause) {
    throw new GodwitError({ code: 'FRAME_INVALID', at: 'digest content', expected: 'deflate' }, { cause })
  }
}
