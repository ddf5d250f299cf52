/** Starts one move and follows it. */
import { humanBytes, span } from '../../protocols/wording/amounts.ts'
import { describeFailure, failureOf } from '../../protocols/errors.ts'
import type { MoveForecast } from '../rpc/views.ts'
import { start } from './commands/job.ts'
import { agreed } from './input/confirmation.ts'
import { humanRange } from './output/human.ts'
import { askDry, type Rehearsal } from './rehearsal.ts'
import type { Session } from './session.ts'
import { many } from '../base/phrases.ts'

/** If the forecast takes longer than this, the move begins without it. */
const FORECAST_MS = 15_000

/**
 * How long --dry-run waits for the forecast, which is its only purpose. The forecast reads the disks, and compares a
 * terabyte in 20 s.
 */
export const WHOLE_FORECAST_MS = 120_000

export async function startMove(session: Session, params: { readonly name: string }): Promise<number> {
  const { name } = params
  const expected = isRead(session) ? await forecast(session, params, FORECAST_MS) : undefined
  tellForecast(session, name, expected)
  if (expected?.warnings !== undefined && !(await agreed(session, `Move ${name} all the same?`))) return 1
  return start(session, 'vm.move', params, undefined, { isChecked: 'checks' in params })
}

/** Returns whether a person will read the forecast. For a script, a forecast would only delay the move. */
const isRead = (session: Session): boolean =>
  session.io.stderrTty && !session.has('quiet') && !session.has('detach')

export function tellForecast(session: Session, name: string, expected: MoveForecast | undefined): void {
  if (expected !== undefined && isRead(session)) session.note(forecastLine(name, expected))
}

/**
 * Fetches the forecast of a move. Returns undefined if a peer is too old or takes too long.
 * @param rehearsal For a dry run of several moves, in which the earlier moves count.
 * @throws GodwitError if the VM cannot move.
 */
export async function forecast(
  session: Session,
  params: { readonly name: string; readonly [option: string]: unknown },
  timeoutMs: number,
  rehearsal?: Rehearsal,
): Promise<MoveForecast | undefined> {
  try {
    const expected = await askDry(session, 'vm.forecast', params, timeoutMs, rehearsal)
    if (session.has('dryRun'))
      await (await import('./sealed-move.ts')).checkSealedFor(session, params.name, expected)
    session.warn(expected.warnings)
    return expected
  } catch (error) {
    const { code } = failureOf(error)
    if (code === 'UNSUPPORTED' || code === 'TIMEOUT') return undefined
    // A used-up traffic budget is no error for a real move, which is accepted and reports that it is waiting.
    if (code !== 'BUDGET_SPENT') throw error
    if (session.has('dryRun')) session.warn([`the move would wait: ${describeFailure(failureOf(error))}`])
    return undefined
  }
}

function forecastLine(name: string, expected: MoveForecast): string {
  const { downtimeSeconds, host, mode, ranges, rounds = 0, seconds, whyCold, wireBytes } = expected
  const duration = (value: number): string => span(value * 1_000)
  const sent = `the move to ${host} sends ${humanRange(ranges?.wireBytes, wireBytes, humanBytes, 'about ')}`
  if (seconds === null || downtimeSeconds === null) return `${sent}; the speed of the link is not known`
  const state = mode === 'live' || mode === 'warm' ? 'paused' : 'off'
  const why = whyCold ? ` (${whyCold})` : ''
  const inRounds = rounds === 0 ? '' : ` in ${many(rounds, 'round')}`
  const off =
    downtimeSeconds === 0
      ? ''
      : `; ${name} is ${state} for ${humanRange(ranges?.downtimeSeconds, downtimeSeconds, duration, 'about ')}${why}`
  return `${sent}${inRounds}, and takes ${humanRange(ranges?.seconds, seconds, duration)}${off}`
}
