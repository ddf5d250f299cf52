/**
 * How long `vm move --dry-run` takes, how wide its range of the move's time is, and how often its ranges hold: for a guest that moves there
 * and back in each mode, over each of some links.
 */
import type { Range } from '../../../node/rpc/views.ts'
import { lower, type Row, row } from '../bench.ts'
import { countingGuest, debianServer } from './guests.ts'
import { openPair } from './other-moves.ts'
import type { OurMove } from './ours.ts'

type Print = (line: string) => void

const LINKS = [
  { rateMbit: 20, rttMs: 80 },
  { rateMbit: 100, rttMs: 10 },
  { rateMbit: 5, rttMs: 200 },
]
/** A server takes minutes to boot again, so its cold move is the last. */
const MODES = ['auto', 'warm', 'cold'] as const

/** Of the worst forecast. */
const GOALS = { seconds: { must: 8, aim: 2 }, highOverLow: { must: 4, aim: 2 } }

export const FORECASTS = { counting: 'forecast, counting', debian: 'forecast, debian, pgbench' } as const

export async function measureForecasts(
  kind: keyof typeof FORECASTS,
  folder: string,
  print: Print,
): Promise<Row[]> {
  const guest =
    kind === 'debian'
      ? await debianServer('pgbench', 512)
      : await countingGuest(folder, 'disk', { dataMiB: 8 })
  const ours = await openPair(500)
  try {
    const vm = await ours.create('guest', guest, kind === 'debian' ? ['hill'] : [])
    await ours.ready(vm)
    const forecasts = new ForecastCount(print)
    let route: [string, string] = ['origin', 'hill']
    for (const mode of MODES)
      for (const link of LINKS) {
        await ours.lab.set(link)
        // It would remember the speed of the last link.
        await ours.restart(route[1])
        const move = await ours.move(vm, route, { mode })
        forecasts.add(`${link.rateMbit} Mbit/s, ${link.rttMs} ms`, move)
        print(`${move.forecast.seconds} s were likely; phases: ${move.phases}`)
        route = [route[1], route[0]]
      }
    return forecasts.rows(FORECASTS[kind])
  } finally {
    await ours.close()
  }
}

export class ForecastCount {
  readonly #print: Print
  readonly #holds = new Map<string, boolean[]>()
  #longestSeconds = 0
  #widest = 0

  constructor(print: Print) {
    this.#print = print
  }

  add(name: string, { beats, forecast: { mode, ranges }, forecastSeconds, job, seconds }: OurMove): void {
    // The forecast of a cold move ends with the start of the guest, not with its boot.
    const downtimeMs = mode === 'cold' ? (job.standstillMs ?? 0) : beats.longestMs
    const figures: [string, number, Range | null | undefined][] = [
      ['bytes', job.wireBytes, ranges?.wireBytes],
      ['time', seconds, ranges?.seconds],
      ['downtime', downtimeMs / 1_000, ranges?.downtimeSeconds],
    ]
    const texts = figures.map(([what, value, range]) => {
      const holds = !!range && range.low <= value && value <= range.high
      this.#holds.set(what, [...(this.#holds.get(what) ?? []), holds])
      return `${what} ${Number(value.toPrecision(3))} ${holds ? 'in' : 'OUTSIDE OF'} ${range?.low}..${range?.high}`
    })
    const { low = 0, high = Infinity } = ranges?.seconds ?? {}
    this.#longestSeconds = Math.max(this.#longestSeconds, forecastSeconds)
    this.#widest = Math.max(this.#widest, high / low)
    this.#print(`${name}, ${mode}, forecast in ${forecastSeconds.toFixed(1)} s: ${texts.join(', ')}`)
  }

  rows(name: string): Row[] {
    const held = [...this.#holds].map(([what, all]) => {
      const value = all.filter(Boolean).length / all.length
      return row({
        case: name,
        metric: `predicted_${what}_in_range`,
        value,
        unit: 'ratio',
        must: 0.9,
        better: 'higher',
      })
    })
    return [
      lower(name, 'forecast_s', this.#longestSeconds, 's', GOALS.seconds),
      lower(name, 'forecast_high_over_low', this.#widest, 'ratio', GOALS.highOverLow),
      ...held,
    ]
  }
}
