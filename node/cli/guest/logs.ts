/**
 * `godwit vm logs -f`: what a guest writes on its serial console, until Ctrl-C. It asks again and again, so it goes on over a restart of a
 * peer, a cut link and a move of the VM.
 */
import { failureOf, GodwitError } from '../../../protocols/errors.ts'
import { SCHEMA } from '../../control/envelope.ts'
import { clean, jsonText } from '../../base/text.ts'
import { INTERRUPTED } from '../job-wait.ts'
import type { Session } from '../session.ts'
import { mayReturn, PASSING } from './visit.ts'

type Part = {
  readonly text: string
  readonly cursor: string
  readonly hasMore: boolean
  readonly isCut: boolean
}

const LOOK_MS = 500
const ANSWER_MS = 5_000

export async function followLogs(session: Session, lines: number): Promise<number> {
  const { io } = session
  const name = session.word('vm')
  const endMs =
    session.text('timeout') === undefined ? Number.POSITIVE_INFINITY : io.nowMs() + session.timeoutMs
  const interrupted = Promise.withResolvers<void>()
  const state = { isOn: true }
  const ignore = io.onInterrupt(() => {
    state.isOn = false
    interrupted.resolve()
  })
  const printer = linePrinter(session)
  let after = ''
  let lostMs: number | undefined
  try {
    while (state.isOn) {
      try {
        const { value } = await session.ask('vm.logs', { name, lines, after }, ANSWER_MS)
        const part = value as Part
        if (lostMs !== undefined) session.note(`${name} answers again`)
        lostMs = undefined
        if (part.isCut) session.note('some output is missing here: the log was shortened')
        printer.take(part.text)
        after = part.cursor
        if (part.hasMore) continue
      } catch (error) {
        const { code } = failureOf(error)
        if (after === '' ? !PASSING.has(code) : !mayReturn(code, lostMs ?? io.nowMs(), io.nowMs()))
          throw error
        if (lostMs === undefined) session.note(`${name} does not answer now; trying again`)
        lostMs ??= io.nowMs()
        session.close()
      }
      if (io.nowMs() >= endMs)
        throw new GodwitError({ code: 'TIMEOUT', what: 'following the log', afterMs: session.timeoutMs })
      await Promise.race([io.sleep(LOOK_MS), interrupted.promise])
    }
    printer.end()
    return INTERRUPTED
  } finally {
    ignore()
  }
}

/**
 * Prints whole lines, so that no escape sequence is cut: what a terminal would obey is removed from each. A line that has not grown
 * since the last look, such as a question, is printed as far as it is there.
 */
function linePrinter(session: Session): { take(text: string): void; end(): void } {
  const isText = session.output.format === 'table' || session.output.format === 'wide'
  let line = ''
  let printed = ''
  const print = (whole: string): void => {
    const text = clean(whole)
    if (!isText)
      return session.io.out(`${jsonText({ schema: SCHEMA, kind: 'log-line', item: { line: text } })}\n`)
    // What is there of it already is not printed twice.
    session.io.out(`${text.startsWith(printed) ? text.slice(printed.length) : `\n${text}`}\n`)
  }
  return {
    take(text) {
      if (text === '' && isText && clean(line) !== printed && clean(line).startsWith(printed)) {
        session.io.out(clean(line).slice(printed.length))
        printed = clean(line)
      }
      const lines = (line + text).split('\n')
      line = lines.pop() ?? ''
      for (const whole of lines) {
        print(whole.replace(/\r$/, ''))
        printed = ''
      }
    },
    end() {
      if (isText && printed !== '') session.io.out('\n')
    },
  }
}
