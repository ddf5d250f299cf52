/**
 * Messages that tell which host has each address of a network. Each host announces the NICs of its VMs when they
 * change. A peer that has learned something new compares checksums with its neighbours once, which repairs what gossip
 * has lost.
 */
import { codec } from '../codec.ts'
import { epoch } from '../epoch.ts'
import { name, peerId, ulid, vmId } from '../ids.ts'
import { CARD_PAGES, CARDS_OF_PAGE_MAX, FRAME_BYTES_MAX, MESSAGE_BYTES_MAX, TAGS_MAX } from '../limits.ts'
import { ipv4, serial } from '../networks.ts'
import { boolean, bytes, integer, list, matching, number, type Of, optional, record, text } from '../shape.ts'

export const PROTOCOL = '/godwit/cards/1'
export const cardsTopic = (mesh: string): string => `/godwit/${mesh}/cards/1`

/** The most hash buckets in one request that compares NIC announcements, which makes 1.3 kB of checksums. */
export const BUCKETS_MAX = 256
/** An answer ends with the page of NIC announcements that brings it to this size, which takes two seconds at 0.5 Mbit/s. */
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
  /** Whether the VM runs and passes its health checks, if it has any. */
  healthy: boolean,
  /** The destination host of the VM's move. */
  to: optional(peerId),
  /** Whether the VM has left for the host `to`, so that the announcing host forwards its packets. */
  hasLeft: optional(boolean),
})
/** A NIC, as its host announces it. */
export type Claim = Of<typeof claim>

/**
 * A page lists the NICs of those VMs of a host that hash to `number`. It replaces the same page with a lower version.
 * `site` is the site's name.
 */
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

/**
 * Asks for the pages of NIC announcements in which the two peers differ. `checksums` covers the requester's page
 * versions, in as many buckets as the requester chooses. With `isReturn` the receiver does not ask back.
 */
export const cardsAsk = codec(
  'cards ask',
  record({ checksums: list(integer(0, 2 ** 32 - 1), BUCKETS_MAX), after: pageKey, isReturn: boolean }),
  2_048,
)

/**
 * The pages of NIC announcements in the buckets whose checksums differ. If there are more pages, `next` is the value of
 * `after` that requests them.
 */
export const cardsAnswer = codec(
  'cards answer',
  record({ pages: list(bytes(MESSAGE_BYTES_MAX), ANSWER_BYTES), next: optional(pageKey) }),
  FRAME_BYTES_MAX,
)
