/**
 * Anti-entropy for a quiet mesh, which repeats no membership rumour and no site's summary (digest). A peer whose
 * knowledge has changed sends checksums of it to a neighbour. The answer lists what the neighbour has in each bucket
 * that differs, and the neighbour then asks in turn.
 */
import { codec } from '../codec.ts'
import { siteId } from '../ids.ts'
import { PEERS_MAX, SITES_MAX } from '../limits.ts'
import { PACKED_BYTES } from '../membership/packed-news.ts'
import { boolean, bytes, dictionary, integer, list, record } from '../shape.ts'

export const PROTOCOL = '/godwit/compare/1'

/** The number of checksum buckets for anti-entropy. One difference among 400 sites then costs an answer of 25 entries. */
export const BUCKETS = 16

const checksum = integer(0, 2 ** 32 - 1)

export const compareAsk = codec(
  'compare ask',
  record({
    /**
     * One checksum for each bucket. `members` covers the state and incarnation of each member, and `digests` the
     * version of each site's digest.
     */
    members: list(checksum, BUCKETS),
    digests: list(checksum, BUCKETS),
    /** Whether this request follows a request of the receiver, which then does not ask back. */
    isReturn: boolean,
  }),
  256,
)

export const compareAnswer = codec(
  'compare answer',
  record({
    /** The states of members, packed as in membership gossip. */
    members: bytes(PEERS_MAX * PACKED_BYTES),
    /** The version of each site's digest. The requester fetches the digests of which it has a different version. */
    digests: dictionary(checksum, SITES_MAX, siteId),
  }),
)
