/** Computes the checksums that the anti-entropy messages carry (messages.ts). They are part of the wire format. */
import { type Claim, RANK } from '../membership/claim.ts'
import { claimAt, type Members } from '../membership/members.ts'
import { hashOf, weightOf } from '../rendezvous.ts'
import { BUCKETS } from './messages.ts'

/** One versioned item that goes into an anti-entropy checksum. `key` is the hash of a peer's or a site's id. */
type Entry<T> = { readonly key: number; readonly version: number; readonly value: T }

/**
 * Returns the checksum entries of the members. Suspect counts as alive, because suspicions are brief. Lost counts as
 * unreachable, because each peer decides by its own clock when a member is lost.
 */
export const memberEntries = (members: Members): Entry<Claim>[] =>
  Array.from(members.roster.byHash, ([key, slot]) => {
    const value = claimAt(members, slot)
    return { key, version: 2 * value.incarnation + Number(value.rank >= RANK.unreachable), value }
  }).filter(({ value }) => value.rank !== RANK.unknown)

export const digestEntries = (versions: ReadonlyMap<string, number>): Entry<[string, number]>[] =>
  Array.from(versions, (value) => ({ key: hashOf(value[0]), version: value[1], value }))

export function checksumsOf(entries: readonly Entry<unknown>[]): number[] {
  const sums = new Uint32Array(BUCKETS)
  for (const { key, version } of entries)
    sums[bucketOf(key)] = (sums[bucketOf(key)] ?? 0) + weightOf(key, version)
  return [...sums]
}

/** Returns the values in the buckets whose checksums differ from another peer's. */
export function differing<T>(entries: readonly Entry<T>[], others: readonly number[]): T[] {
  const own = checksumsOf(entries)
  return entries.filter(({ key }) => own[bucketOf(key)] !== others[bucketOf(key)]).map(({ value }) => value)
}

const bucketOf = (key: number): number => (key >>> 0) % BUCKETS
