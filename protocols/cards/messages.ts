/**
 * Where the addresses of networks are. Each host announces the cards of its VMs when they change. A peer that has learned something
 * compares checksums with its neighbours once, which repairs what gossip has lost.
 */
import { codec } from '../codec.ts'
import { epoch } from '../epoch.ts'
import { name, peerId, ulid, vmId } from '../ids.ts'
import { CARD_PAGES, CARDS_OF_PAGE_MAX, FRAME_BYTES_MAX, MESSAGE_BYTES_MAX, TAGS_MAX } from '../limits.ts'
import { ipv4, serial } from '../networks.ts'
import { boolean, bytes, integer, list, matching, number, type Of, optional, record, text } from '../shape.ts'

export const PROTOCOL = '/godwit/cards/1'
export const cardsTopic = (mesh: string): string => `/godwit/${mesh}/cards/1`

/** 1.3 kB of checksums. */
export const BUCKETS_MAX = 256
/** An answer ends with the page that reaches this: two seconds at 0.5 Mbit/s. */
export const ANSWER_BYTES = 128 * 1024
export const VERSION_MAX = 2 ** 52

const claim = record({
  network: ulid,
  address: ipv4,
  serial,
  vm: vmId,
  epoch,
  name,
  mac: matching(/^[0-9a-f]{2}(:[0-9a-f]{2}){5}$/, 'a MAC address'),
  rateMbit: optional(number(0.1, 100_000)),
  tags: list(name, TAGS_MAX),
  services: list(name, TAGS_MAX),
  running: boolean,
  /** It runs, and passes the checks that it has. */
  healthy: boolean,
  /** The destination of its move. */
  to: optional(peerId),
  /** The VM has gone there, and this host forwards its packets. */
  hasLeft: optional(boolean),
})
/** A card, as its host announces it. */
export type Claim = Of<typeof claim>

/** Those cards of a host whose VMs hash to `number`. It replaces the page with a lower version. `site` is a name. */
const pageShape = record({
  host: peerId,
  number: integer(0, CARD_PAGES - 1),
  version: integer(0, VERSION_MAX),
  site: name,
  claims: list(claim, CARDS_OF_PAGE_MAX),
})
export type Page = Of<typeof pageShape>
export const cardsPage = codec('cards page', pageShape)

const pageKey = text(80, 0)

/** `checksums`: of the asker's versions, in as many buckets as it likes. `isReturn`: the receiver does not ask in turn. */
export const cardsAsk = codec(
  'cards ask',
  record({ checksums: list(integer(0, 2 ** 32 - 1), BUCKETS_MAX), after: pageKey, isReturn: boolean }),
  2_048,
)

/** The pages in the buckets that differ. `next`: the `after` that gets the rest. */
export const cardsAnswer = codec(
  'cards answer',
  record({ pages: list(bytes(MESSAGE_BYTES_MAX), ANSWER_BYTES), next: optional(pageKey) }),
  FRAME_BYTES_MAX,
)
