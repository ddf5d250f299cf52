/** Columns of the `job`, `config` and `version` commands. */
import type { JobView } from '../../rpc/views.ts'
import { percentDone, shownOf, stepName } from '../../status/page/job-steps.ts'
import { humanBytes, humanDuration, humanRange, humanSeconds, humanTime } from '../human.ts'
import { amountOf, windowOf } from '../progress.ts'
import { seen, type View, view } from './column.ts'

const job: View<JobView> = {
  name: ({ id }) => id,
  columns: [
    { key: 'id', value: (v) => v.id },
    { key: 'kind', value: (v) => v.kind },
    { key: 'subject', value: (v) => v.subject },
    {
      key: 'peer',
      value: (v) => v.peer,
      text: ({ peer, site }) => (site === undefined || peer === '' ? peer : `${site}/${peer}`),
    },
    { key: 'state', value: (v) => v.state },
    { key: 'phase', value: (v) => v.phase },
    {
      key: 'done',
      right: true,
      value: (v) => v.doneBytes,
      text: (v) => (shownOf(v).totalBytes === 0 ? '-' : `${percentDone(v)}%`),
    },
    { key: 'wire', right: true, value: (v) => v.wireBytes, text: (v) => humanBytes(v.wireBytes) },
    { key: 'started', value: (v) => v.startedAt, text: (v, nowMs) => humanTime(v.startedAt, nowMs) },
    { key: 'error', value: (v) => v.error },
    {
      key: 'total',
      wide: true,
      right: true,
      value: (v) => v.totalBytes,
      text: (v) => humanBytes(v.totalBytes),
    },
    {
      key: 'rate',
      wide: true,
      right: true,
      value: (v) => v.bytesPerSecond,
      text: (v) => `${humanBytes(v.bytesPerSecond)}/s`,
    },
    { key: 'sources', wide: true, right: true, value: (v) => v.sources },
    {
      key: 'logical',
      wide: true,
      right: true,
      value: (v) => v.logicalBytes,
      text: (v) => humanBytes(v.logicalBytes),
    },
    {
      key: 'dedup',
      wide: true,
      right: true,
      value: (v) => v.dedupBytes,
      text: (v) => humanBytes(v.dedupBytes),
    },
    {
      key: 'compressed',
      wide: true,
      right: true,
      value: (v) => v.compressedBytes,
      text: (v) => humanBytes(v.compressedBytes),
    },
    {
      key: 'ended',
      wide: true,
      value: (v) => v.endedAt,
      text: (v, nowMs) => (v.endedAt === null ? '-' : humanTime(v.endedAt, nowMs)),
    },
    { ...seen, wide: true },
    { key: 'downtime', wide: true, right: true, value: (v) => v.standstillMs, text: downtimeOf },
    { key: 'step', wide: true, value: (v) => v.step?.name ?? null, text: stepOf },
    {
      key: 'steps',
      wide: true,
      value: (v) =>
        v.steps?.map(({ error, name, state }) => `${name} ${state}${error && ` (${error})`}`).join('; ') ??
        '',
    },
    {
      key: 'window',
      wide: true,
      value: (v) => v.window ?? '',
      text: (v, nowMs) => windowOf(v, nowMs) || '-',
    },
  ],
}

function stepOf({ etaSeconds, step }: JobView): string {
  if (!step) return '-'
  const left = etaSeconds === null ? '' : `, ${humanDuration(etaSeconds * 1_000)} left`
  return `${stepName(step)} ${amountOf(step)}${left}`
}

function downtimeOf({
  expectedStandstillMs: expected,
  standstillMs,
  standstillRangeMs,
  state,
}: JobView): string {
  if (standstillMs !== null) return humanSeconds(standstillMs)
  return state === 'running' && typeof expected === 'number'
    ? humanRange(standstillRangeMs, expected, humanSeconds, 'about ')
    : '-'
}

/** By the `kind` of an envelope. */
export const WORK: Readonly<Record<string, View>> = {
  job: view(job),
  'job-started': view<{ job: string }>({
    name: ({ job }) => job,
    columns: [{ key: 'job', value: (v) => v.job }],
  }),
  setting: view<{ key: string; value: unknown; origin?: string }>({
    name: ({ key }) => key,
    columns: [
      { key: 'key', value: (v) => v.key },
      { key: 'value', value: (v) => (typeof v.value === 'string' ? v.value : JSON.stringify(v.value)) },
      { key: 'origin', wide: true, value: (v) => v.origin ?? '' },
    ],
  }),
  version: view<{ version: string; node: string }>({
    name: ({ version }) => version,
    columns: [
      { key: 'version', value: (v) => v.version },
      { key: 'node', value: (v) => v.node },
    ],
  }),
}
