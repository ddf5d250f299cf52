/** Tables of sites: a spreadsheet with a row for each, and columns named like the keys of `sites`, or as people call them. */
import { several, type Table, type Telling } from './faults.ts'
import { COUNT_MAX, type SiteValues } from './mesh-file.ts'
import type { Cell } from '../../node/base/separated-table.ts'
import { parseMbit, parseMiB, parseRates, parseRoundTrip, parseShare, type Quantity } from './units.ts'

type Key = 'name' | keyof SiteValues

/** Titles of columns, without units, spaces and punctuation. */
const TITLES: Readonly<Record<Key, RegExp>> = {
  name: /^(name|sites?|sitename|location|branch|store|shop|office|standort|filiale)$/,
  area: /^(area|region|zone|group)$/,
  peers: /^(peers|hosts|servers|nodes|machines)$/,
  rate: /^(rate|bandwidth|speed|linespeed)$/,
  down: /^(down|download|downlink|downstream)$/,
  up: /^(up|upload|uplink|upstream)$/,
  ping: /^(ping|rtt|roundtrip|roundtriptime|latency)$/,
  loss: /^(loss|packetloss)$/,
  line: /^(line|provider|carrier|isp)$/,
  cpus: /^(cpus?|cores)$/,
  memory: /^(memory|ram)$/,
  metered: /^(metered|ismetered)$/,
  witness: /^(witness|arbiter|tiebreaker)$/,
}

const UNIT =
  /(?<![\s_([,-])[\s_([,-]+(?:in\s+)?([kmg]bits?(?:\/s)?|[kmg]bps|[kmg]b\/s|ms|%|percent|[kmgt]i?b)[\s)\]]*$/i

/** Splits a column heading such as `Down (Mbit/s)` or `rtt_ms` into its title and the unit of the numbers below it. */
export function titleOf(text: string): { readonly title: string; readonly unit: string } {
  const [all = '', unit = ''] = UNIT.exec(text) ?? []
  const title = text.slice(0, text.length - all.length).toLowerCase()
  return { title: title.replaceAll(/[^\p{L}\p{N}]/gu, ''), unit }
}

/** Returns whether a cell is empty or has a common placeholder for a value that was not measured. */
export const isEmpty = (text: string): boolean =>
  /^([-–—*x?]?|-1|n\/?a|nan|null|none|inf|timeout|unreachable)$/i.test(text)

export type TableSite = { readonly name: Cell; readonly values: SiteValues }

export function siteRows(table: Table, telling: Telling): TableSite[] {
  const at = table.rows.findIndex((row) => row.some(({ text }) => keyOf(text) === 'name'))
  const head = table.rows[at]
  const first = table.rows[0]?.[0] ?? { text: '', line: 1, column: 1 }
  if (head === undefined) {
    telling.cellFault(
      table,
      first,
      'the first row must have titles: name, area, peers, down, up, ping, loss, line',
    )
    return []
  }
  const columns = head.map(({ text }) => ({ key: keyOf(text), unit: titleOf(text).unit }))
  const ignored = head.filter(({ text }, column) => text !== '' && columns[column]?.key === undefined)
  if (ignored.length > 0)
    telling.note(
      `${table.file}: not used: ${several(
        ignored.map(({ text }) => text),
        8,
      )}`,
    )
  return table.rows.slice(at + 1).flatMap((row): TableSite[] => {
    const values: Record<string, unknown> = {}
    let name: Cell | undefined
    for (const [column, cell] of row.entries()) {
      const { key, unit = '' } = columns[column] ?? {}
      // An x usually means that nothing was measured, but in the `metered` column it means yes.
      const isTicked = key === 'metered' && YES.test(cell.text)
      if (key === undefined || values[key] !== undefined || (isEmpty(cell.text) && !isTicked)) continue
      if (key === 'name') name ??= cell
      else {
        const read = READ[key](/^[\d.,/ ]+$/.test(cell.text) ? `${cell.text} ${unit}`.trim() : cell.text)
        if ('why' in read) telling.cellFault(table, cell, `${head[column]?.text}: ${cell.text} ${read.why}`)
        else values[key] = read.value
      }
    }
    const filled = row.find(({ text }) => text !== '')
    if (name === undefined && filled !== undefined) telling.cellFault(table, filled, 'this site has no name')
    return name === undefined ? [] : [{ name, values }]
  })
}

function keyOf(text: string): Key | undefined {
  const { title } = titleOf(text)
  return (Object.keys(TITLES) as Key[]).find((key) => TITLES[key].test(title))
}

const text = (typed: string) => ({ value: typed })
const count = (typed: string): Quantity => {
  const number = Number(typed)
  if (Number.isInteger(number) && number >= 1 && number <= COUNT_MAX) return { value: number }
  return { why: `must be a whole number from 1 to ${COUNT_MAX}` }
}
const YES = /^(true|yes|y|on|1|x|✓|✔|ja|wahr|metered)$/i
const NO = /^(false|no|n|off|0|nein|falsch|unmetered)$/i
const yesOrNo = (typed: string) =>
  YES.test(typed) || NO.test(typed) ? { value: YES.test(typed) } : { why: 'must be yes or no' }

/** The parser for each column. A loss without a unit is refused, because 0.5 could be a fraction or a percentage. */
const READ: Readonly<
  Record<Exclude<Key, 'name'>, (typed: string) => { readonly value: unknown } | { readonly why: string }>
> = {
  area: text,
  peers: count,
  rate: (typed) => {
    const { down, up } = parseRates(typed)
    return 'why' in down ? down : 'why' in up ? up : { value: { down: down.value, up: up.value } }
  },
  down: parseMbit,
  up: parseMbit,
  ping: parseRoundTrip,
  loss: parseShare,
  line: text,
  cpus: count,
  memory: parseMiB,
  metered: yesOrNo,
  witness: text,
}
