/**
 * Port: what a peer writes for the people who run it; and its one adapter, pino. JSON lines on stderr; under journald
 * each line begins with its syslog priority, which journald takes off. Fields named like
 * secrets are redacted, and control characters are escaped.
 */
import { fstatSync, writeSync } from 'node:fs'
import { pino } from 'pino'
import { redacted } from './secrets.ts'
import { escapeControls } from './text.ts'

type Fields = Readonly<Record<string, unknown>>
export type Level = 'debug' | 'info' | 'warn' | 'error'

export type Log = { readonly [L in Level]: (fields: Fields, text: string) => void }

/** Priorities of syslog(3). */
const PRIORITY: Readonly<Record<number, number>> = { 20: 7, 30: 6, 40: 4, 50: 3 }
const STDERR = 2
/** A reader that is this far behind loses lines: a peer never waits for its log. */
const WRITE_TRIES = 5

export function openLog(
  level: Level,
  journal: boolean = underJournal(process.env['JOURNAL_STREAM']),
  write: (line: string) => void = lineWriter((bytes, at) => writeSync(STDERR, bytes, at)),
): Log {
  const destination = {
    // pino's own way to tell a destination the level of the line.
    [Symbol.for('pino.metadata')]: true,
    lastLevel: 30,
    write(line: string): void {
      const text = escapeControls(line)
      write(journal ? `<${PRIORITY[this.lastLevel] ?? 6}>${text}` : text)
    },
  }
  return pino(
    {
      level,
      base: null,
      timestamp: pino.stdTimeFunctions.isoTime,
      formatters: {
        level: (label) => ({ level: label }),
        log: (fields) => redacted(fields),
      },
    },
    destination,
  )
}

/** A log that says nothing, for tests and for commands that run no peer. */
export const silentLog: Log = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {} }

/** JOURNAL_STREAM names the device and inode of journald's socket; a stderr that was redirected is another. */
function underJournal(stream: string | undefined): boolean {
  if (stream === undefined) return false
  try {
    const { dev, ino } = fstatSync(STDERR)
    return stream === `${dev}:${ino}`
  } catch {
    return false
  }
}

/**
 * Writes whole lines to a non-blocking pipe, which may accept a part of a line or nothing.
 *
 * @param write Writes bytes from `at` on and returns how many it wrote; throws EAGAIN while the pipe is full.
 */
export function lineWriter(write: (bytes: Uint8Array, at: number) => number): (line: string) => void {
  /** The last line was written in part. */
  let torn = false
  return (line) => {
    const bytes = Buffer.from(torn ? `\n${line}` : line)
    let at = 0
    for (let tries = 0; at < bytes.length && tries < WRITE_TRIES; tries++) {
      try {
        at += write(bytes, at)
        tries = 0
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') return
      }
    }
    if (at > 0) torn = at < bytes.length
  }
}
