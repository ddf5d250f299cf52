/**
 * The port for a peer's log, and its only adapter, which uses pino. It writes JSON lines to stderr. Under journald each
 * line begins with its syslog priority, which journald strips. Fields named like secrets are redacted, and control
 * characters are escaped.
 */
import { fstatSync, writeSync } from 'node:fs'
import { pino } from 'pino'
import { redacted } from './secrets.ts'
import { escapeControls } from './text.ts'

type Fields = Readonly<Record<string, unknown>>
export type Level = 'debug' | 'info' | 'warn' | 'error'

export type Log = { readonly [L in Level]: (fields: Fields, text: string) => void }

/** Maps pino's levels to the priorities of syslog(3). */
const PRIORITY: Readonly<Record<number, number>> = { 20: 7, 30: 6, 40: 4, 50: 3 }
const STDERR = 2
/**
 * The number of failed writes to a full pipe after which a line is dropped. A peer never waits for the reader of its
 * log.
 */
const WRITE_TRIES = 5

export function openLog(
  level: Level,
  journal: boolean = underJournal(process.env['JOURNAL_STREAM']),
  write: (line: string) => void = lineWriter((bytes, at) => writeSync(STDERR, bytes, at)),
): Log {
  const destination = {
    // This symbol makes pino set `lastLevel` to the level of each line.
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

/**
 * Returns whether stderr goes to journald. JOURNAL_STREAM names the device and inode of journald's socket, which a
 * redirected stderr does not match.
 */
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
  /** Whether the previous line was only partly written, so that the next line must start with a line feed. */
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
