/**
 * Decides which generation of a site's group is valid when the group was recovered more than once (design.md, section
 * 3, Loss). Two operators who recover the same log on two hosts that are cut off from each other create two groups,
 * each with a leader. Their grants are told apart by epoch, and neither group's grants end the other's. When the hosts
 * are connected again, the mesh's log decides: it registers the first generation that is proposed to it.
 *
 *   (none) ──a site's leader proposes its generation──▶ registered ──one that was started with knowledge of it──▶ replaced
 *                                                       └── any other: a rival, kept for people to see
 *
 *   members of a rival   quarantine their log when they hear the registered one, and present their grants to it
 *                        (to a lower number only while it has a leader: node/cluster/raft/lower-generation.ts)
 *   all other members    never replace their log by a rival's, whatever its number
 *
 * Where the mesh's log says nothing, as in a site that is cut off, the higher number wins. "With knowledge" means:
 * `raft recover` reads the registered generation from this peer's copy of the mesh's log, and the history of the log
 * that it starts from. So a second recovery on purpose is no rival.
 */
import { partsOf, printGeneration } from '../../protocols/epoch.ts'
import { siteId } from '../../protocols/ids.ts'
import { RIVALS_MAX, SITES_MAX } from '../../protocols/limits.ts'
import { failed, ok, type Outcome } from '../../protocols/outcome.ts'
import { dictionary, list, type Of, optional, record, type RecordOf, text } from '../../protocols/shape.ts'
import { generation, lineage, member } from './recovery.ts'

/**
 * The fields that identify a generation. `member` has recovered the group, and is empty if the group was rebuilt from a
 * host's own records.
 */
const begun = { generation, member }
const registeredShape = record({ ...begun, rivals: list(record(begun), RIVALS_MAX) })
export type Registered = Of<typeof registeredShape>

/** The registered generation of each site. A site whose group was never recovered has no entry. */
export const generations = optional(dictionary(registeredShape, SITES_MAX))

/** The fields of the command that registers a site's generation. `before` lists the generations that it replaces. */
export const siteGeneration = { site: siteId, siteName: text(63), ...begun, before: lineage }
type Begun = RecordOf<typeof siteGeneration>

type Registry = { generations?: Record<string, Registered> | undefined }

/** Returns a test for the record of generation `of`, started by the member `by`. */
export const isBegun =
  (of: number, by: string) =>
  (each: RecordOf<typeof begun>): boolean =>
    each.generation === of && each.member === by

export function register(state: Registry, command: Begun): Outcome<undefined> {
  const { site, siteName, generation: next, member: by, before } = command
  const known = state.generations?.[site]
  const isSame = isBegun(next, by)
  if (known !== undefined && isSame(known)) return ok(undefined)
  if (known === undefined || (known.generation < next && before.includes(known.generation))) {
    const rivals = known?.rivals.filter((each) => each.generation !== next) ?? []
    state.generations = { ...state.generations, [site]: { generation: next, member: by, rivals } }
    return ok(undefined)
  }
  // The proposed generation of the site's log does not replace the one that the mesh has registered, so it is recorded
  // as a rival, a competing recovery of the same log.
  if (!known.rivals.some(isSame))
    known.rivals = [...known.rivals, { generation: next, member: by }].slice(-RIVALS_MAX)
  return failed({
    code: 'STALE',
    what: { say: 'generation-of', name: `site/${siteName}` },
    expected: printGeneration(next),
    found: printGeneration(known.generation),
  })
}

/**
 * Whether a recovery started the generation `of` of a site's log without knowledge of the generation that is registered
 * in the mesh's log.
 */
export function isRival(registered: Registered | undefined, of: number): boolean {
  if (registered === undefined || of === registered.generation) return false
  // Two generations (recovered histories of a group's log) with the same ordinal were started from the same log, and
  // the mesh has chosen the generation that is registered in its own log.
  const isSibling = partsOf(of).ordinal === partsOf(registered.generation).ordinal
  return isSibling || registered.rivals.some((each) => each.generation === of)
}

/** Whether a log of the generation `heard` replaces this peer's log of the generation `own`. */
export function outranks(registered: Registered | undefined, heard: number, own: number): boolean {
  if (heard === own || isRival(registered, heard)) return false
  return heard > own || (isRival(registered, own) && heard === registered?.generation)
}
