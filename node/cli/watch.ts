/**
 * `--watch`: redraws a list on a terminal; elsewhere prints each change as one line of JSON.
 */
import { failureOf, GodwitError } from '../../protocols/errors.ts'
import type { Answered } from '../control/client.ts'
import { SCHEMA } from '../control/envelope.ts'
import { jsonText } from '../base/text.ts'
import { identity, VIEWS } from './columns/columns.ts'
import { INTERRUPTED } from './job-wait.ts'
import { select } from './selection.ts'
import type { Session } from './session.ts'

const LOOK_MS = 1_000
export const ANSWER_MS = 5_000

type Item = Readonly<Record<string, unknown>>

/** @param method Or a function that asks. */
export async function watch(
  session: Session,
  method: string | (() => Promise<Answered>),
  kind: string,
): Promise<number> {
  const { io, output } = session
  const redraw = io.stdoutTty && (output.format === 'table' || output.format === 'wide')
  let before = new Map<string, string>()
  return lookUntilInterrupted(session, async () => {
    const answered = await (typeof method === 'string' ? session.ask(method, {}, ANSWER_MS) : method())
    if (redraw) {
      io.out('\u001b[H\u001b[2J')
      await session.show(kind, answered)
    } else {
      before = changes(session, kind, answered.value as Item[], before)
    }
  })
}

/** Calls `look` every second until Ctrl-C, or until `--timeout` is over. Continues after a restart of the peer. */
export async function lookUntilInterrupted(session: Session, look: () => Promise<void>): Promise<number> {
  const { io } = session
  const endMs =
    session.text('timeout') === undefined ? Number.POSITIVE_INFINITY : io.nowMs() + session.timeoutMs
  const interrupted = Promise.withResolvers<void>()
  const looking = { on: true }
  const ignore = io.onInterrupt(() => {
    looking.on = false
    interrupted.resolve()
  })
  let isLost = false
  try {
    while (looking.on) {
      try {
        await look()
        if (isLost) session.note('the peer answers again')
        isLost = false
      } catch (error) {
        const { code } = failureOf(error)
        if (code !== 'DAEMON_UNREACHABLE' && code !== 'STOPPING' && code !== 'TIMEOUT') throw error
        if (!isLost) session.note('the peer does not answer; trying again')
        isLost = true
        session.close()
      }
      if (io.nowMs() >= endMs)
        throw new GodwitError({ code: 'TIMEOUT', what: 'the watch', afterMs: session.timeoutMs })
      await Promise.race([io.sleep(LOOK_MS), interrupted.promise])
    }
    return INTERRUPTED
  } finally {
    ignore()
  }
}

/** Prints the changes since `before`, except changes of ages. */
function changes(
  session: Session,
  kind: string,
  all: Item[],
  before: Map<string, string>,
): Map<string, string> {
  const view = VIEWS[kind] ?? { columns: [], name: String }
  const { items } = select(all, view, session.selection())
  const say = (change: string, item: unknown): void =>
    session.io.out(`${jsonText({ schema: SCHEMA, kind, change, item })}\n`)
  const now = new Map<string, string>()
  for (const item of items as readonly Item[]) {
    const id = identity(view, item)
    const { ageMs: _, rttMs: __, ...rest } = item
    const text = JSON.stringify(rest)
    now.set(id, text)
    const old = before.get(id)
    if (old !== text) say(old === undefined ? 'added' : 'changed', item)
  }
  for (const [id, text] of before) if (!now.has(id)) say('removed', JSON.parse(text))
  return now
}
