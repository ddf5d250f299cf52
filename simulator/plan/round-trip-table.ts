/**
 * Tables of measured round trips: a list with a row for each pair, as `godwit peer list --round-trips` prints it, or a matrix with the
 * names of sites in its first row and column.
 */
import type { Table, Telling } from './faults.ts'
import { isEmpty, titleOf } from './site-table.ts'
import type { Cell, Row } from '../../node/base/separated-table.ts'
import { parseRoundTrip, parseShare } from './units.ts'

export type MeasuredPair = {
  readonly from: Cell
  readonly to: Cell
  readonly roundTripMs: number
  readonly loss: number | undefined
}

const TITLES = {
  from: /^(from|source|src|a|sitea|site1|von)$/,
  to: /^(to|destination|dest|dst|target|b|siteb|site2|nach)$/,
  // If several columns have one of these titles, the title that comes first in this list wins.
  roundTrip: [
    'ms',
    'rtt',
    'roundtrip',
    'roundtriptime',
    'ping',
    'latency',
    'avg',
    'average',
    'mean',
    'median',
    'rttavg',
  ],
  loss: /^(loss|packetloss)$/,
} as const

export function measuredPairs(table: Table, telling: Telling): MeasuredPair[] {
  const { rows } = table
  const isTitled = (row: Row, title: RegExp): boolean =>
    row.some(({ text }) => title.test(titleOf(text).title))
  const head = rows.findIndex((row) => isTitled(row, TITLES.from) && isTitled(row, TITLES.to))
  const found =
    head >= 0 ? fromList(table, head, telling) : (fromBareList(table, telling) ?? fromMatrix(table, telling))
  if (found !== undefined) return found
  const first = rows[0]?.[0] ?? { text: '', line: 1, column: 1 }
  telling.cellFault(
    table,
    first,
    'must be a list with the titles from, to and ms, or a matrix with the names of sites in its first row and column',
  )
  return []
}

function fromList(table: Table, at: number, telling: Telling): MeasuredPair[] {
  const head = table.rows[at] ?? []
  const titles = head.map(({ text }) => titleOf(text))
  const column = (title: RegExp): number => titles.findIndex((each) => title.test(each.title))
  // A title that is only a unit, such as `ms`, counts as the title itself and is not stripped as a unit.
  const times = TITLES.roundTrip.map((name) => titles.findIndex(({ title }) => title === name))
  const time = times.find((each) => each >= 0) ?? -1
  if (time < 0) {
    const cell = head[0] ?? { text: '', line: 1, column: 1 }
    telling.cellFault(table, cell, 'no column is titled ms, rtt or round trip')
    return []
  }
  const from = column(TITLES.from)
  const to = column(TITLES.to)
  const loss = column(TITLES.loss)
  return table.rows.slice(at + 1).flatMap((row) => {
    const lost = loss < 0 ? undefined : row[loss]
    return pairOf(
      table,
      telling,
      row[from],
      row[to],
      withUnit(row[time], titles[time]?.unit),
      withUnit(lost, titles[loss]?.unit),
    )
  })
}

/** Parses a list of three columns without known titles: two sites and their round trip. */
function fromBareList(table: Table, telling: Telling): MeasuredPair[] | undefined {
  const isName = (cell: Cell | undefined): boolean =>
    cell !== undefined && !isEmpty(cell.text) && !isTime(cell)
  const isPair = ([from, to, time]: Row): boolean =>
    isName(from) && isName(to) && time !== undefined && (isTime(time) || isEmpty(time.text))
  const rows = isTime(table.rows[0]?.[2]) ? table.rows : table.rows.slice(1)
  if (rows.length === 0 || !rows.every(isPair) || !rows.some((row) => isTime(row[2]))) return undefined
  return rows.flatMap(([from, to, time]) => pairOf(table, telling, from, to, time))
}

function fromMatrix(table: Table, telling: Telling): MeasuredPair[] | undefined {
  const at = table.rows.findIndex((row) => row.filter(({ text }) => text !== '').length > 1)
  const rows = table.rows.slice(at + 1).filter((row) => row[0]?.text !== '')
  const typed = table.rows[at] ?? []
  // The matrix's top-left cell may be missing. Some programs omit it, and an empty cell disappears when spaces separate
  // the columns.
  const isWithoutCorner = rows.some((row) => row[0]?.text.toLowerCase() === typed[0]?.text.toLowerCase())
  const head = isWithoutCorner ? [undefined, ...typed] : typed
  const names = new Set(head.slice(1).map((cell) => cell?.text.toLowerCase()))
  const known = rows.filter((row) => names.has(row[0]?.text.toLowerCase())).length
  if (at < 0 || known === 0 || known * 2 < Math.min(rows.length, names.size)) return undefined
  const rowNames = new Set(rows.map((row) => row[0]?.text.toLowerCase()))
  const titled = new Map(head.toReversed().map((cell) => [cell?.text.toLowerCase(), cell]))
  return rows.flatMap((row) => {
    // The cell with the site's name is taken from the header row, because the positions of those cells determine the
    // order of the sites.
    const from = titled.get(row[0]?.text.toLowerCase()) ?? row[0]
    return row.slice(1).flatMap((cell, index) => {
      const to = head[index + 1]
      // A column that has no times and is not named after a site holds remarks, and is skipped.
      if (!isTime(cell) && !rowNames.has(to?.text.toLowerCase())) return []
      return pairOf(table, telling, from, to, cell)
    })
  })
}

const isTime = (cell: Cell | undefined): boolean =>
  cell !== undefined && /^[<~]?\s*\d/.test(cell.text) && 'value' in parseRoundTrip(cell.text)

const withUnit = (cell: Cell | undefined, unit = ''): Cell | undefined =>
  cell !== undefined && /^[\d.,]+$/.test(cell.text) ? { ...cell, text: `${cell.text} ${unit}`.trim() } : cell

function pairOf(
  table: Table,
  telling: Telling,
  from: Cell | undefined,
  to: Cell | undefined,
  time: Cell | undefined,
  lost?: Cell,
): MeasuredPair[] {
  if (from === undefined || to === undefined || time === undefined || isEmpty(time.text)) return []
  if (from.text === '' || to.text === '' || from.text === to.text) return []
  const ms = parseRoundTrip(time.text)
  if ('why' in ms) telling.cellFault(table, time, `${time.text} ${ms.why}`)
  const loss = lost === undefined || isEmpty(lost.text) ? undefined : parseShare(lost.text)
  if (lost !== undefined && loss !== undefined && 'why' in loss)
    telling.cellFault(table, lost, `${lost.text} ${loss.why}`)
  // A round trip of zero counts as not measured, because half of a matrix of round trips is often filled with zeros.
  if ('why' in ms || ms.value === 0) return []
  return [
    { from, to, roundTripMs: ms.value, loss: loss !== undefined && 'value' in loss ? loss.value : undefined },
  ]
}
