/**
 * `godwit vm logs -f`: prints a guest's serial console until Ctrl-C. It polls, so it survives a restart of a peer, a
 * cut link and a move of the VM.
 */
import { SCHEMA } from '../../endpoints/control/envelope.ts'
import { clean, jsonText } from '../../base/text.ts'
import type { Session } from '../session.ts'
import { lastingName, mayReturn, PASSING } from './visit.ts'
import { ANSWER_MS, lookUntilInterrupted } from '../output/watch.ts'

const LOOK_MS = 500

export async function followLogs(session: Session, lines: number): Promise<number> {
  const name = session.word('vm')
  const id = await lastingName(session)
  const printer = linePrinter(session)
  let after = ''
  const look = async (): Promise<'more' | void> => {
    const {
      cursor = '',
      hasMore,
      isCut,
      text = '',
    } = await session.get('vm.logs', { name: id, lines, after }, ANSWER_MS)
    if (isCut) session.note('some output is missing here: the log was shortened')
    printer.take(text)
    after = cursor
    return hasMore ? 'more' : undefined
  }
  const exit = await lookUntilInterrupted(session, look, {
    what: 'following the log',
    pauseMs: LOOK_MS,
    notes: { lost: `${name} does not answer now; trying again`, back: `${name} answers again` },
    mayPass: (code, lostMs) =>
      after === '' ? PASSING.has(code) : mayReturn(code, lostMs, session.io.nowMs()),
  })
  printer.end()
  return exit
}

/**
 * Prints whole lines, so that no escape sequence is split, and removes terminal control sequences from each line. An
 * incomplete line that has not grown since the last poll, such as a prompt, is printed as it is.
 */
function linePrinter(session: Session): { take(text: string): void; end(): void } {
  const { isText } = session
  let line = ''
  let printed = ''
  const print = (whole: string): void => {
    const text = clean(whole)
    if (!isText)
      return session.io.out(`${jsonText({ schema: SCHEMA, kind: 'log-line', item: { line: text } })}\n`)
    // The part of the line that is already printed is not repeated.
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
