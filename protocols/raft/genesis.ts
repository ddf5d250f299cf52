/**
 * How a log starts. The founders of a group start with entry 1 of term 1, which names the first voters and counts as
 * committed. All other members start with an empty log, and get everything from a leader. A later generation starts
 * with a snapshot.
 */
import { partsOf } from '../epoch.ts'
import { encodeChange, NOBODY } from './configuration.ts'
import type { MemberId } from './member.ts'
import type { ConfigurationChange, Recovered } from './types.ts'

const nothing = { index: 0, term: 0, configuration: NOBODY, data: new Uint8Array() }

/** Returns the first log of a founder. Several founders must start with the same voters. */
export function genesis(voters: readonly MemberId[]): Recovered {
  const changes = voters.toSorted().map((peer) => ({ kind: 'add-node' as const, peer }))
  const first: ConfigurationChange = { transition: 'auto', changes }
  return {
    hardState: { term: 1, vote: '', commit: 1 },
    snapshot: nothing,
    entries: [{ term: 1, index: 1, kind: 'configuration', data: encodeChange(first) }],
  }
}

/**
 * Returns the first log of a member that is not a founder. With this log the member votes when asked, and never
 * campaigns.
 */
export const emptyLog = (): Recovered => ({
  hardState: { term: 0, vote: '', commit: 0 },
  snapshot: nothing,
  entries: [],
})

/**
 * The range of log indexes for each generation, which lasts 34 years at a thousand entries a second. The indexes allow
 * 2,000 generations.
 */
const GENERATION_ENTRIES = 2 ** 41
/**
 * The distance between the first indexes of rival generations, which were recovered from the same log. It lasts five
 * hours at a thousand entries a second, longer than a generation runs before it yields to a rival.
 */
const RIVAL_ENTRIES = 2 ** 24

/**
 * Returns the first index of a later generation. Sessions are named by indexes, and hosts take a higher index for newer
 * knowledge. So no index of a lost log or of a rival may come again, and a later generation must start higher.
 */
export function firstIndex(generation: number): number {
  const { ordinal, mark } = partsOf(generation)
  return ordinal * GENERATION_ENTRIES + mark * RIVAL_ENTRIES
}

/** Whether an index belongs to a generation, for records that do not name their generation. */
export function isIndexOf(generation: number, index: number): boolean {
  const first = firstIndex(generation)
  return index >= first && index < first + (generation === 0 ? GENERATION_ENTRIES : RIVAL_ENTRIES)
}
