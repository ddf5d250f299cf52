/**
 * `--watch`: redraws a list on a terminal; elsewhere prints each change as one line of JSON.
 */
import { failureOf, GodwitError } from '../../../protocols/errors.ts'
import type { Answered } from '../../endpoints/control/client.ts'
import { SCHEMA } from '../../endpoints/control/envelope.ts'
import { jsonText } from '../../base/text.ts'
import { identity, viewOf } from '../columns/columns.ts'
import { select } from './selection.ts'
import type { Session } from '../session.ts'
import type { Method } from '../../rpc/operations.ts'
import { INTERRUPTED } from '../failures.ts'

export const ANSWER_MS = 5_000

type Item = Readonly<Record<string, unknown>>

/**
 * Polls a list and shows its changes until Ctrl-C.
 * @param method The API method that returns the list, or a function that fetches the list.
 */
export function watch(
  session: Session,
  method: Method | (() => Promise<Answered>),
  kind: string,
): Promise<number> {
  let before = new Map<string, string>()
  return lookUntilInterrupted(session, async () => {
    const answered = await (typeof method === 'string' ? session.ask(method, {}, ANSWER_MS) : method())
    if (session.io.stdoutTty && session.isText) {
      session.io.out('\u001b[H\u001b[2J')
      await session.show(kind, answered)
    } else before = await changes(session, kind, answered.value as Item[], before)
  })
}

/** Prints a list once, or with --watch until Ctrl-C. */
export async function showOrWatch(
  session: Session,
  kind: string,
  read: () => Promise<Answered>,
): Promise<number> {
  if (session.has('watch')) return watch(session, read, kind)
  await session.show(kind, await read())
  return 0
}

/** The settings of a polling loop. */
type Polling = {
  /** The name of the activity in a timeout error. */
  readonly what: string
  readonly pauseMs: number
  readonly notes: { readonly lost: string; readonly back: string }
  /** Returns whether to keep polling after a failure. `lostMs` is the time at which requests began to fail. */
  readonly mayPass: (code: string, lostMs: number) => boolean
}

const WATCH: Polling = {
  what: 'the watch',
  pauseMs: 1_000,
  notes: { lost: 'the peer does not answer; trying again', back: 'the peer answers again' },
  mayPass: (code) => code === 'DAEMON_UNREACHABLE' || code === 'STOPPING' || code === 'TIMEOUT',
}

/**
 * Calls `look` until Ctrl-C, or until `--timeout` is over. Continues after a restart of the peer.
 *
 * @param look Returns `more` to be called again without a pause.
 */
export async function lookUntilInterrupted(
  session: Session,
  look: () => Promise<'more' | void>,
  { mayPass, notes, pauseMs, what }: Polling = WATCH,
): Promise<number> {
  const { io } = session
  const endMs = io.nowMs() + session.timeoutOr(Infinity)
  const interrupted = Promise.withResolvers<void>()
  const looking = { on: true }
  const ignore = io.onInterrupt(() => {
    looking.on = false
    interrupted.resolve()
  })
  let lostMs: number | undefined
  try {
    while (looking.on) {
      try {
        const rest = await look()
        if (lostMs !== undefined) session.note(notes.back)
        lostMs = undefined
        if (rest === 'more') continue
      } catch (error) {
        if (!mayPass(failureOf(error).code, lostMs ?? io.nowMs())) throw error
        if (lostMs === undefined) session.note(notes.lost)
        lostMs ??= io.nowMs()
        session.close()
      }
      if (io.nowMs() >= endMs) throw new GodwitError({ code: 'TIMEOUT', what, afterMs: session.timeoutMs })
      await Promise.race([io.sleep(pauseMs), interrupted.promise])
    }
    return INTERRUPTED
  } finally {
    ignore()
  }
}

/** Prints the changes since `before`, except changes of ages. */
async function changes(
  session: Session,
  kind: string,
  all: Item[],
  before: Map<string, string>,
): Promise<Map<string, string>> {
  const { items } = await select(kind, all, session.selection(), session.views)
  const say = (change: string, item: unknown): void =>
    session.io.out(`${jsonText({ schema: SCHEMA, kind, change, item })}\n`)
  const now = new Map<string, string>()
  for (const item of items as readonly Item[]) {
    const id = identity(viewOf(kind, session.views), item)
    const { ageMs: _, rttMs: __, ...rest } = item
    const text = JSON.stringify(rest)
    now.set(id, text)
    const old = before.get(id)
    if (old !== text) say(old === undefined ? 'added' : 'changed', item)
  }
  for (const [id, text] of before) if (!now.has(id)) say('removed', JSON.parse(text))
  return now
}
