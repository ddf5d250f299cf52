/** The lines of `status` about traffic to other sites. */
import { PURPOSE_ROWS, PURPOSES } from '../../../protocols/traffic.ts'
import type { StatusView } from '../../rpc/views.ts'
import { sizeOf } from '../../rpc/budget-text.ts'
import type { Column } from './column.ts'

export const billed = (bytes: number): string => sizeOf(Number(bytes.toPrecision(3)))

/** Returns the traffic for each purpose, largest first. */
const partsOf = ({ traffic }: StatusView) =>
  PURPOSES.map((purpose) => ({ purpose, bytes: traffic?.bytes[purpose] ?? 0 }))
    .filter(({ bytes }) => bytes > 0)
    .toSorted((a, b) => b.bytes - a.bytes)

export const TRAFFIC: readonly Column<StatusView>[] = [
  {
    key: 'traffic',
    wide: true,
    isSparse: true,
    value: ({ traffic }) => traffic?.totalBytes ?? null,
    text({ traffic }) {
      if (traffic === undefined) return 'unknown'
      const { forecastBytes, since, totalBytes } = traffic
      const forecast =
        forecastBytes === null ? 'no forecast yet' : `about ${billed(forecastBytes)} by the end of the month`
      return `${billed(totalBytes)} with other sites since ${since}, ${forecast}`
    },
  },
  {
    key: 'traffic-for',
    wide: true,
    isSparse: true,
    value: (v) =>
      partsOf(v)
        .map(({ bytes, purpose }) => `${purpose}:${bytes}`)
        .join(',') || null,
    text: (v) =>
      partsOf(v)
        .map(({ bytes, purpose }) => `${PURPOSE_ROWS[purpose].label} ${billed(bytes)}`)
        .join(', ') || 'nothing',
  },
]
