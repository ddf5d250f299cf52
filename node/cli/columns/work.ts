/** Columns of the `job`, `diff`, `config` and `version` commands. */
import { span } from '../../../protocols/wording/amounts.ts'
import type { JobView } from '../../rpc/views.ts'
import { percentDone, shownOf, stepName } from '../../endpoints/status/page/job-steps.ts'
import type { Entry } from '../files/entry.ts'
import { humanDuration, humanRange } from '../output/human.ts'
import { amountOf, windowOf } from '../output/progress.ts'
import { bytes, count, rate, seen, time, view, type Views, WIDE } from './column.ts'

const job = view<JobView>('id', [
  'id',
  'kind',
  'subject',
  {
    key: 'peer',
    value: (v) => v.peer,
    text: ({ peer, site }) => (site === undefined || peer === '' ? peer : `${site}/${peer}`),
  },
  'state',
  {
    key: 'phase',
    value: (v) => v.phase,
    text: (v) => (v.waitsForBudget ? `waits for the budget of ${v.waitsForBudget}` : v.phase),
  },
  {
    key: 'done',
    right: true,
    value: (v) => v.doneBytes,
    text: (v) => (shownOf(v).totalBytes === 0 ? '-' : `${percentDone(v)}%`),
  },
  bytes('wire', (v) => v.wireBytes),
  time('started', (v) => v.startedAt),
  'error',
  bytes('total', (v) => v.totalBytes, WIDE),
  rate('rate', (v) => v.bytesPerSecond, WIDE),
  count('sources', (v) => v.sources, WIDE),
  bytes('logical', (v) => v.logicalBytes, WIDE),
  bytes('dedup', (v) => v.dedupBytes, WIDE),
  bytes('compressed', (v) => v.compressedBytes, WIDE),
  time('ended', (v) => v.endedAt, WIDE),
  { ...seen, wide: true },
  { key: 'downtime', wide: true, right: true, value: (v) => v.standstillMs, text: downtimeOf },
  { key: 'step', wide: true, value: (v) => v.step?.name ?? null, text: stepOf },
  {
    key: 'steps',
    wide: true,
    value: (v) =>
      v.steps
        ?.map(
          ({ error, kind, name, reason, state }) =>
            `${kind ? `${kind} ` : ''}${name} ${state}${error && ` (${error})`}${reason ? `: ${reason}` : ''}`,
        )
        .join('; ') ?? '',
  },
  {
    key: 'window',
    wide: true,
    value: (v) => v.window ?? '',
    text: (v, nowMs) => windowOf(v, nowMs) || '-',
  },
  { key: 'reason', wide: true, value: (v) => v.reason ?? '' },
])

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
  if (standstillMs !== null) return span(standstillMs)
  return state === 'running' && typeof expected === 'number'
    ? humanRange(standstillRangeMs, expected, span, 'about ')
    : '-'
}

export const WORK: Views = {
  job,
  'job-started': view<{ job: string }>('job', ['job']),
  difference: view<Entry>(
    ({ kind, name }) => `${kind}/${name}`,
    [
      'kind',
      'name',
      'action',
      { key: 'differences', value: (v) => v.differences.map(({ key, kind }) => `${kind} ${key}`).join(', ') },
      'source',
      'checkIndex',
    ],
  ),
  setting: view<{ key: string; value: unknown; origin?: string }>('key', [
    'key',
    { key: 'value', value: (v) => (typeof v.value === 'string' ? v.value : JSON.stringify(v.value)) },
    { key: 'origin', wide: true, value: (v) => v.origin ?? '' },
  ]),
  version: view<{ version: string; node: string }>('version', ['version', 'node']),
}
