/**
 * Estimates the traffic of a download from each site, from the missing chunks, their holders and their stored size.
 *
 * The rules are those of the swarm's picker: chunks that a peer of this site holds are fetched there, all others from
 * other sites. A chunk that several other sites hold may come from any of them, depending on their speed. So each of
 * them gets an equal part in the expected traffic; its minimum has only the chunks that no other site holds, its
 * maximum all that it holds.
 */
import type { PeerId } from '../../protocols/ids.ts'
import { HAVE_SECTION_CHUNKS, LISTED_CHUNKS_MAX } from '../../protocols/limits.ts'
import { isSet } from '../../protocols/swarm/have-map.ts'

export type Holder = {
  readonly peer: PeerId
  readonly site: string
  /** Whether the peer that holds the chunks is at this peer's site. */
  readonly isSameSite: boolean
  /**
   * Whether the holder has the image's manifest. If not, the survey asked it by chunk ids, and a download sends it a
   * list of ids.
   */
  readonly knows: boolean
  /** A bitmap over the image's chunks that marks the missing chunks that the holder has. */
  readonly have: Uint8Array
  /** The number of missing chunks that the holder has. `frameBytes` is their stored size. */
  readonly held: number
  readonly frameBytes: number
}

/** The chunks that are held by the same set of sites, grouped by a holder that can report their size. */
export type Class = {
  readonly isSameSite: boolean
  readonly sites: readonly string[]
  readonly chunks: number
  readonly parts: readonly { readonly holder: Holder; readonly indexes: readonly number[] }[]
}

/** The traffic with one site; `image pull --dry-run --json` prints these fields. */
export type Link = {
  readonly site: string
  /** Whether `site` is this peer's own site. */
  readonly near: boolean
  readonly peers: number
  readonly chunks: number
  /** The number of chunks of which only some blocks are sent. */
  readonly blockChunks: number
  /** The expected traffic in both directions, its minimum and its maximum. */
  readonly wireBytes: number
  readonly wireBytesMin: number
  readonly wireBytesMax: number
}

/**
 * The most remote sites that get their own bit in the mask of the sites that hold a chunk. Further sites share the last
 * bit.
 */
const SITES_MAX = 30

export function classify(
  needed: readonly number[],
  holders: readonly Holder[],
): { readonly classes: readonly Class[]; readonly nowhere: number } {
  const local = holders.filter((each) => each.isSameSite)
  const remote = holders.filter((each) => !each.isSameSite)
  const sites = [...new Set(remote.map(({ site }) => site))]
  const bitOf = new Map(sites.map((site, at) => [site, 1 << Math.min(at, SITES_MAX - 1)]))
  const found = new Map<number, Map<Holder, number[]>>()
  let nowhere = 0
  for (const index of needed) {
    const holds = (holder: Holder): boolean => isSet(holder.have, index)
    const from = local.find(holds) ?? remote.find(holds)
    if (from === undefined) {
      nowhere++
      continue
    }
    let key = 0
    if (!from.isSameSite) for (const each of remote) if (holds(each)) key |= bitOf.get(each.site) as number
    const parts = found.get(key) ?? new Map<Holder, number[]>()
    const indexes = parts.get(from) ?? []
    indexes.push(index)
    parts.set(from, indexes)
    found.set(key, parts)
  }
  const classes = [...found].map(([key, parts]): Class => {
    const ofThese = sites.filter((site) => ((bitOf.get(site) as number) & key) !== 0)
    return {
      isSameSite: key === 0,
      sites: key === 0 ? [local[0]?.site ?? ''] : ofThese,
      chunks: [...parts.values()].reduce((sum, { length }) => sum + length, 0),
      parts: [...parts].map(([holder, indexes]) => ({ holder, indexes })),
    }
  })
  return { classes, nowhere }
}

/** The traffic for a group of chunks that the same sites hold, and how many of them are sent as blocks. */
export type Measured = { readonly of: Class; readonly wireBytes: number; readonly blockChunks: number }

/** Returns the traffic for chunks that are sent whole. */
export const wholeBytes = (chunks: number, frameBytes: number): number => frameBytes + chunks * PER_CHUNK

export function linksOf(
  measured: readonly Measured[],
  holders: readonly Holder[],
  { chunks, needed }: { readonly chunks: number; readonly needed: number },
): Link[] {
  const sites = new Map<string, { isSameSite: boolean; holders: Holder[] }>()
  for (const holder of holders) {
    const site = sites.get(holder.site) ?? { isSameSite: holder.isSameSite, holders: [] }
    site.holders.push(holder)
    sites.set(holder.site, site)
  }
  const links: Link[] = []
  for (const [site, { isSameSite, holders: of }] of sites) {
    const mine = measured.filter(
      ({ of: each }) => each.isSameSite === isSameSite && each.sites.includes(site),
    )
    const sum = (part: (of: Class) => number, value: (each: Measured) => number): number =>
      mine.reduce((all, each) => all + part(each.of) * value(each), 0)
    const equal = ({ sites: { length } }: Class): number => 1 / Math.max(1, length)
    const alone = ({ sites: { length } }: Class): number => (length <= 1 ? 1 : 0)
    const bytes = ({ wireBytes }: Measured): number => wireBytes
    const fixed = of.reduce((all, holder) => all + messageBytes(holder, chunks, needed), 0)
    links.push({
      site,
      near: isSameSite,
      peers: of.length,
      chunks: Math.round(sum(equal, ({ of: { chunks: count } }) => count)),
      blockChunks: Math.round(sum(equal, ({ blockChunks }) => blockChunks)),
      wireBytes: Math.round(fixed + sum(equal, bytes)),
      wireBytesMin: Math.round(fixed + sum(alone, bytes)),
      wireBytesMax: Math.round(fixed + sum(() => 1, bytes)),
    })
  }
  return links.toSorted((a, b) => Number(b.near) - Number(a.near) || b.wireBytes - a.wireBytes)
}

/** The overhead of each chunk in bytes: the length and head of its frame, and its index in the request. */
const PER_CHUNK = 4 + 13 + 5
/** The fixed overhead of each source: `hello`, and the heads of a few maps, requests and announcements. */
const MESSAGE_BYTES = 600
/** The size of one chunk index in a `have-more` message. */
const INDEX_BYTES = 5

/** Returns the bytes of the control messages that a download exchanges with one source (protocols/swarm/messages.ts). */
function messageBytes({ held, knows }: Holder, chunks: number, needed: number): number {
  if (!knows) return MESSAGE_BYTES + 32 * Math.min(needed, LISTED_CHUNKS_MAX)
  const maps = Math.ceil(chunks / HAVE_SECTION_CHUNKS) * 64 + chunks / 8
  // A source with all missing chunks mostly has the whole image, so it super-seeds: every chunk is announced in both
  // directions.
  return MESSAGE_BYTES + maps + (held === needed ? 2 * INDEX_BYTES * needed : 0)
}
