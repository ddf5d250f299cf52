/** Formats a job that is done. The last line says what has happened. */
import { humanBytes, span } from '../../../protocols/wording/amounts.ts'
import { clean } from '../../base/text.ts'
import { many } from '../../base/phrases.ts'
import { JOB_KINDS, type JobKind } from '../../rpc/job-kinds.ts'
import type { JobView } from '../../rpc/views.ts'
import { withLocalTimes } from '../input/times.ts'
import { humanKey } from './human.ts'

/** A key of a job's result, and its value. */
type Field = readonly [key: string, text: string]

export function summary(job: JobView, isBrief = false): string {
  const { leftAlone, to, warning } = job.result
  if (job.recorded === true)
    return clean(`moved ${job.subject} to ${to}; the logs say so, and its source has not reported figures\n`)
  if (leftAlone !== undefined)
    return clean(`left ${leftAlone} alone: it exists${warning ? `, but ${warning}` : ''}\n`)
  return clean(`${linesOf(job, isBrief).join('\n')}\n`)
}

/** A terminal gets local times and no ids. A pipe gets the ids, and times in ISO 8601. */
function linesOf(job: JobView, isBrief: boolean): string[] {
  const { kind, result, subject } = job
  const isTelling = ([key, text]: Field): boolean =>
    text !== '' &&
    !(isBrief && LONG_ID.test(text)) &&
    !(key === 'to' && kind === 'move') &&
    !(key === 'name' && text === subject)
  const fields = fieldsOf(job)
    .filter(isTelling)
    .map(inWords)
    .map(([key, text]) => lineOf([key, isBrief ? withLocalTimes(text) : text]))
  const outcome = OUTCOMES[kind]?.(job) ?? `${JOB_KINDS[kind].done} ${subject}`
  const as = result['copy'] ? ` as ${result['copy']}` : ''
  return [...figuresOf(job), ...fields, `${outcome}${as} in ${durationOf(job)}`]
}

/** Matches the id of an image, a VM or a peer. People use their names. */
const LONG_ID = /^([0-9a-f]{64}|[0-9a-z]{8}-[0-9A-Z]{26}|12D3Koo\w+)$/

/** The last line of the kinds of jobs for which `done` and the subject say too little. */
const OUTCOMES: Readonly<Partial<Record<JobKind, (job: JobView) => string>>> = {
  move: ({ result: { to }, subject }) => `moved ${subject}${to ? ` to ${to}` : ''}`,
  'backup-prune': (job) => `${prunedText(job)} ${job.subject}`,
  drill: ({ subject }) => `the backup of ${subject} passed the drill`,
  'site-drill': ({ subject }) => `finished the recovery drill of ${subject}`,
  sleep: ({ subject }) => `put ${subject} to sleep`,
  'wake-test': ({ subject }) => `put ${subject} to sleep and woke it`,
}

/** Says how many backups `backup prune` has deleted. Its job lists them as `2: ...`, or as `none`. */
function prunedText({ result: { deleted, wouldDelete } }: JobView): string {
  const count = Number.parseInt(deleted ?? wouldDelete ?? '', 10) || 0
  const backups = count === 0 ? 'no backup' : many(count, 'backup')
  return deleted === undefined ? `found ${backups} to delete from` : `deleted ${backups} from`
}

function inWords([key, text]: Field): Field {
  // A move lists its checks by names such as `command 1`, and is done only if all of them have passed.
  if (key === 'checked') return ['passed', many(text.split(', ').length, 'check')]
  return [key === 'place' ? 'repository' : humanKey(key).replace(/^vm /, ''), text]
}

const durationOf = ({ endedAt, startedAt }: JobView): string =>
  span(endedAt === null ? 0 : Math.max(0, Date.parse(endedAt) - Date.parse(startedAt)))

function figuresOf(job: JobView): string[] {
  const figures: Field[] = []
  if (job.kind === 'move' || job.kind === 'image-pull')
    figures.push(
      ['logical', humanBytes(job.logicalBytes)],
      ['new data', humanBytes(job.dedupBytes)],
      ['compressed', humanBytes(job.compressedBytes)],
      ['on the wire', humanBytes(job.wireBytes)],
    )
  if (job.standstillMs !== null) figures.push(['downtime', span(job.standstillMs)])
  return figures.map(([key, text]) => lineOf([key, text.padStart(10)]))
}

function fieldsOf({ result }: JobView): Field[] {
  // The ids in `host` and `vm` are for programs. They are hidden if `to` gives the names.
  const ids = result['to'] === undefined ? [] : ['host', 'vm']
  return Object.entries(result)
    .filter(([key]) => !ids.includes(key))
    .map(([key, text]) =>
      key.endsWith('Bytes')
        ? [key.slice(0, -'Bytes'.length), humanBytes(Number(text))]
        : [LABELS[key] ?? key, text],
    )
}

const LABELS: Readonly<Record<string, string>> = {
  wouldDelete: 'would delete',
  whyCold: 'powered off',
  notEarly: 'not early',
}

const lineOf = ([key, text]: Field): string => `  ${key.padEnd(14)}${text}`
