/**
 * Defines the set of all hosts' newest pages of NICs (protocols/cards/), and the checksums by which two peers find the
 * pages in which they differ.
 */
import { ANSWER_BYTES, BUCKETS_MAX, type Page } from '../../../../protocols/cards/messages.ts'
import { hashOf, weightOf } from '../../../../protocols/rendezvous.ts'

/**
 * A decoded page (a versioned list of one host's NICs) with its original bytes. `frame` is forwarded unchanged, so that
 * fields of newer releases survive.
 */
export type HeldPage = Page & { readonly frame: Uint8Array }
/** The newest lists of NICs (pages) of all hosts, keyed by `keyOf`. */
export type Pages = ReadonlyMap<string, HeldPage>

/**
 * The average number of pages (lists of a host's NICs) under one checksum. A single difference between two peers costs
 * an answer of about this many pages.
 */
const PAGES_OF_BUCKET = 8

export const keyOf = ({ host, number }: Pick<Page, 'host' | 'number'>): string => `${host}/${number}`

/** Returns a checksum for each bucket of pages. The computation is part of the wire format. */
export function checksumsOf(
  pages: Pages,
  buckets = Math.min(BUCKETS_MAX, 1 + Math.floor(pages.size / PAGES_OF_BUCKET)),
): number[] {
  const sums = new Uint32Array(buckets)
  for (const [key, { version }] of pages) {
    const hash = hashOf(key)
    sums[hash % buckets] = (sums[hash % buckets] ?? 0) + weightOf(hash, version)
  }
  return [...sums]
}

/**
 * Returns the pages (lists of a host's NICs) in the hash buckets in which another peer's checksums differ, or
 * `undefined` if that peer has the same pages.
 */
export function difference(
  pages: Pages,
  others: readonly number[],
  after: string,
): { pages: Uint8Array[]; next?: string } | undefined {
  const differs = checksumsOf(pages, others.length).map((sum, at) => sum !== others[at])
  if (!differs.includes(true)) return undefined
  const due = [...pages].filter(([key]) => key > after && differs[hashOf(key) % differs.length])
  const frames: Uint8Array[] = []
  let bytes = 0
  for (const [key, { frame }] of due.sort(([a], [b]) => (a < b ? -1 : 1))) {
    frames.push(frame)
    bytes += frame.length
    if (bytes >= ANSWER_BYTES) return { pages: frames, next: key }
  }
  return { pages: frames }
}
