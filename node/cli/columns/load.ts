/** Columns of `top` and `history`. */
import type { LoadView } from '../../rpc/views.ts'
import { bytes, fullName, mark, MIB, rate, seen, shownAs, view, type Views, moment } from './column.ts'

/** The CPU and memory load of a VM or a host over a period. */
export type LoadLine = {
  readonly kind: 'host' | 'vm'
  readonly id: string
  readonly name: string
  readonly site: string
  readonly cpu: readonly (number | null)[]
  readonly memory: readonly (number | null)[]
}
/** The measurements of a VM or a host at one time. An unknown value is null. */
export type LoadAt = { readonly at: string } & Readonly<Record<Measure, number | null>>
type Measure = (typeof RATES)[number][0] | (typeof SHARES)[number][0]

const SHARES = [
  ['cpu', 'cpu'],
  ['memory', 'mem'],
  ['steal', 'steal'],
] as const
const RATES = [
  ['diskRead', 'disk-read'],
  ['diskWritten', 'disk-written'],
  ['received', 'received'],
  ['sent', 'sent'],
] as const

const percent = shownAs((value: number) => `${Math.round(value)}%`, { right: true })
const cpu = percent<LoadView>('cpu', (v) => v.cpu)

const BARS = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'] as const
/** Draws percentages as a sparkline, with a space for each unknown value. */
const chart = (values: readonly (number | null)[]): string =>
  values
    .map((value) => (value === null ? ' ' : (BARS[Math.min(7, Math.floor(value / 12.5))] ?? '')))
    .join('')
    .trimEnd()

const last = (values: readonly (number | null)[]): number | null => values.at(-1) ?? null
const most = (values: readonly (number | null)[]): number | null => {
  const known = values.filter((value) => value !== null)
  return known.length === 0 ? null : Math.max(...known)
}
const mean = (values: readonly (number | null)[]): number | null => {
  const known = values.filter((value) => value !== null)
  return known.length === 0 ? null : known.reduce((sum, value) => sum + value, 0) / known.length
}

export const LOADS: Views = {
  load: view<LoadView>(fullName, [
    'kind',
    'name',
    'site',
    { key: 'host', value: (v) => v.host, narrow: 4 },
    { key: 'state', value: (v) => v.state, narrow: 5 },
    { ...cpu, text: (v, nowMs) => mark(cpu.text(v, nowMs), v) },
    { key: 'cpus', right: true, value: (v) => v.cpus, narrow: 6 },
    percent('mem', (v) => v.memory),
    bytes('memory', (v) => v.memoryMiB * MIB, { narrow: 7 }),
    percent('steal', (v) => v.steal, { narrow: 2 }),
    rate('disk-read', (v) => v.diskReadBytesPerSecond, { narrow: 3 }),
    rate('disk-written', (v) => v.diskWrittenBytesPerSecond, { narrow: 3 }),
    rate('received', (v) => v.receivedBytesPerSecond, { narrow: 3 }),
    rate('sent', (v) => v.sentBytesPerSecond, { narrow: 3 }),
    { ...seen, narrow: 1 },
    { key: 'id', wide: true, value: (v) => v.id },
  ]),
  'load-line': view<LoadLine>(fullName, [
    'kind',
    'name',
    'site',
    percent('cpu', (v) => last(v.cpu)),
    percent('cpu-mean', (v) => mean(v.cpu)),
    percent('cpu-max', (v) => most(v.cpu)),
    percent('mem', (v) => last(v.memory)),
    { key: 'cpu-over-time', value: (v) => chart(v.cpu), narrow: 1 },
    { key: 'id', wide: true, value: (v) => v.id },
  ]),
  'load-at': view<LoadAt>('at', [
    moment('time', (v) => v.at),
    ...SHARES.map(([measure, key]) => percent<LoadAt>(key, (v) => v[measure])),
    ...RATES.map(([measure, key]) => rate<LoadAt>(key, (v) => v[measure])),
  ]),
}
