/** The lines of `status` about traffic to other sites. An older peer does not send them. */
import { PURPOSE_ROWS, PURPOSES } from '../../../protocols/traffic.ts'
import type { StatusView } from '../../rpc/views.ts'
import { humanBytes } from '../human.ts'
import type { Column } from './column.ts'

/** The largest first. */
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
      const { forecastBytes, month, totalBytes } = traffic
      const forecast =
        forecastBytes === null ? 'no forecast yet' : `about ${humanBytes(forecastBytes)} by its end`
      return `${humanBytes(totalBytes)} with other sites in ${month}, ${forecast}`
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
        .map(({ bytes, purpose }) => `${PURPOSE_ROWS[purpose].label} ${humanBytes(bytes)}`)
        .join(', ') || 'nothing',
  },
]
