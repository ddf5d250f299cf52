/**
 * The version of a VM's record in its site, which the log and the grant of the VM's host both carry.
 *
 * One number would not do. After a recovery the lost log and the new log may both have changed the record, and neither
 * is simply newer. So this is a version vector: for each part of the record, it counts the changes that each generation
 * of the site's log has made. A version begins empty when the VM is created or arrives from another site.
 */
import { RECORD_COUNTERS_MAX } from './limits.ts'
import { integer, list, type Of, record, text } from './shape.ts'

const counter = record({ part: text(32), generation: integer(0, 2 ** 40), changes: integer(1, 2 ** 48) })
type Counter = Of<typeof counter>

export const recordVersion = list(counter, RECORD_COUNTERS_MAX)
export type RecordVersion = Counter[]

/** Returns the version of a VM's record after one more change of each of the record's `parts`. */
export function raiseVersion(
  version: RecordVersion,
  parts: readonly string[],
  generation: number,
): RecordVersion {
  const raised = parts.map((part) => {
    const changes = Math.min(changesIn(version, { part, generation }) + 1, 2 ** 48)
    return { part, generation, changes }
  })
  return joinVersions(version, raised)
}

/**
 * Returns the version vector of a VM's record that has the changes of both vectors. Beyond RECORD_COUNTERS_MAX
 * counters, it forgets those of the log's oldest generations.
 */
export function joinVersions(a: RecordVersion, b: RecordVersion): RecordVersion {
  const ascending = [...a, ...b].sort((x, y) => x.changes - y.changes)
  const highest = new Map(ascending.map((each) => [`${each.generation} ${each.part}`, each]))
  return [...highest.values()]
    .sort((x, y) => y.generation - x.generation || (x.part < y.part ? -1 : 1))
    .slice(0, RECORD_COUNTERS_MAX)
}

/** Returns the parts of a VM's record in which the version vector `version` has changes that `other` lacks. */
export const partsAhead = (version: RecordVersion = [], other: RecordVersion = []): Set<string> =>
  new Set(
    joinVersions(version, other).flatMap((each) => (each.changes > changesIn(other, each) ? each.part : [])),
  )

const changesIn = (version: RecordVersion, { generation, part }: Omit<Counter, 'changes'>): number =>
  version.find((each) => each.part === part && each.generation === generation)?.changes ?? 0
