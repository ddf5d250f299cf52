/** Starts one move and follows it: alone, or in its turn among several (move-batch.ts). */
import { failureOf } from '../../protocols/errors.ts'
import type { MoveForecast } from '../rpc/views.ts'
import { start } from './commands/job.ts'
import { agreed } from './confirmation.ts'
import { humanBytes, humanRange, humanSeconds } from './human.ts'
import { INTERRUPTED } from './job-wait.ts'
import type { Turn } from './move-batch.ts'
import type { Session } from './session.ts'

/** The move begins then, without a forecast. */
const FORECAST_MS = 15_000

type Terms = {
  /** Of the VM, as it is shown. */
  readonly name: string
  readonly turn?: Turn | undefined
  readonly timeoutMs?: number
}

export async function startMove(
  session: Session,
  params: object,
  { name, turn, ...given }: Terms,
): Promise<number> {
  const terms = { ...given, isChecked: 'checks' in params }
  // A person reads it before the move goes on. A script would only wait longer.
  const isRead = session.io.stderrTty && !session.has('quiet') && !session.has('detach')
  const predict = async (): Promise<MoveForecast | undefined> => {
    const expected = await forecast(session, params, FORECAST_MS)
    if (expected !== undefined && isRead) session.note(forecastLine(name, expected))
    return expected
  }
  if (turn === undefined) {
    const expected = isRead ? await predict() : undefined
    if (expected?.warnings !== undefined && !(await agreed(session, `Move ${name} all the same?`))) return 1
    return start(session, 'vm.move', params, undefined, terms)
  }
  const after = await turn.wait(async () => (await predict())?.atOnce ?? 1)
  if (after === undefined) return INTERRUPTED
  const watched = { ...terms, see: turn.see.bind(turn) }
  try {
    return await start(
      session,
      'vm.move',
      { ...params, ...(after.length > 0 && { after }) },
      undefined,
      watched,
    )
  } catch (error) {
    // An older peer keeps no order. It makes no forecast either, so its moves overlap only with --detach.
    const failure = failureOf(error)
    if (failure.code !== 'UNSUPPORTED' || after.length === 0) throw error
    return start(session, 'vm.move', params, undefined, watched)
  }
}

/** Undefined if a peer is of an older version, or takes too long. @throws GodwitError why the VM cannot move. */
export async function forecast(
  session: Session,
  params: object,
  timeoutMs: number,
): Promise<MoveForecast | undefined> {
  try {
    const expected = (await session.ask('vm.forecast', params, timeoutMs)).value as MoveForecast
    session.warn(expected.warnings)
    return expected
  } catch (error) {
    const { code } = failureOf(error)
    if (code === 'UNSUPPORTED' || code === 'TIMEOUT') return undefined
    throw error
  }
}

function forecastLine(name: string, expected: MoveForecast): string {
  const { downtimeSeconds, host, mode, ranges, rounds = 0, seconds, whyCold, wireBytes } = expected
  const span = (value: number): string => humanSeconds(value * 1_000)
  const sent = `sends ${humanRange(ranges?.wireBytes, wireBytes, humanBytes, 'about ')} to ${host}`
  if (seconds === null || downtimeSeconds === null) return `${sent}; the speed of the link is not known`
  const state = mode === 'live' || mode === 'warm' ? 'paused' : 'off'
  const why = whyCold ? ` (${whyCold})` : ''
  const inRounds = rounds === 0 ? '' : ` and ${rounds} ${rounds === 1 ? 'round' : 'rounds'}`
  const off =
    downtimeSeconds === 0
      ? ''
      : `, with ${name} ${state} for ${humanRange(ranges?.downtimeSeconds, downtimeSeconds, span, 'about ')}${why}`
  return `${sent} in ${humanRange(ranges?.seconds, seconds, span)}${inRounds}${off}`
}
