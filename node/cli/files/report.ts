/** Prints what `diff` has found and `apply` has done. */
import { clean, jsonText, listed } from '../../base/text.ts'
import type { Session } from '../session.ts'
import type { Difference, Entry } from './entry.ts'

const ACTIONS = {
  create: ['+', 'to create', 'created'],
  update: ['~', 'to update', 'updated'],
  none: ['=', 'unchanged', 'unchanged'],
  unreachable: ['?', 'unreachable', 'unreachable'],
  failed: ['!', 'would fail', 'failed'],
} as const

/** Longer values are truncated in text output. `-o json` prints them in full. */
const VALUE_LENGTH_MAX = 160

export async function printEntries(
  session: Session,
  entries: readonly Entry[],
  isDone: boolean,
): Promise<void> {
  if (!session.isText) return session.showItem('difference', entries)
  const word = (action: Entry['action']): string => ACTIONS[action][isDone ? 2 : 1]
  const lines = entries.flatMap(({ action, differences, error, kind, leftOut = [], name, notes }) => {
    const details = [
      ...differences.map(lineOf),
      ...leftOut.map(({ key, why }) => `left out: ${key}: ${why}`),
      ...notes,
      ...(error ? [`${error.message}${error.next && `; try: ${error.next}`}`] : []),
    ]
    if (action === 'none' && details.length === 0) return []
    return [`${ACTIONS[action][0]} ${kind} ${name}: ${word(action)}`, ...details.map((line) => `    ${line}`)]
  })
  const counts = [...Map.groupBy(entries, ({ action }) => action)].map(
    ([action, { length }]) => `${length} ${word(action)}`,
  )
  lines.push(counts.join(', '), ...(isDone ? [] : [`check index: ${entries[0]?.checkIndex}`]))
  session.io.out(clean(`${lines.join('\n')}\n`))
}

function lineOf({ file, isOfRevision, isReplaced, key, kind, live, sites }: Difference): string {
  const where = sites === undefined ? '' : ` at ${listed(sites)}`
  if (kind === 'skipped') return `skipped ${listed(sites ?? [])}: ${key}`
  if (isReplaced) return `${kind}${where}: ${key} is ${shown(live)}, until the next update replaces it`
  if (kind !== 'change')
    return `${kind}${where}: ${key} is ${shown(live)}, and stays; ${isOfRevision ? 'its revision has' : 'the files say'} ${shown(file)}`
  return `${key}: ${live === null ? '' : `${shown(live)} -> `}${shown(file)}${where}`
}

function shown(value: unknown): string {
  const text =
    value === null ? '(none)' : typeof value === 'string' && !value.includes('\n') ? value : jsonText(value)
  return text.length > VALUE_LENGTH_MAX ? `${text.slice(0, VALUE_LENGTH_MAX)}…` : text
}
