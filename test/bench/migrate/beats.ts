/**
 * Reads a guest's heartbeat from the serial logs of its hosts: `PATTERN STARTING FILE...`. PATTERN finds the number of a beat,
 * STARTING is in what the guest prints when it starts. A number that is not higher than those before is history, which a move brings
 * along. Prints a line when the beats begin, and when they go on in another log. When its input ends, it prints the longest time
 * between two beats.
 *
 * A serial log has no network in front of it, and both hosts are on this machine, so one clock serves for both.
 */
import { closeSync, openSync, readSync, statSync } from 'node:fs'
import { setPriority } from 'node:os'
import { inputEnd, print } from '../child.ts'

export type Beats = {
  readonly beats: number
  readonly longestMs: number
  /** Between the reader's own looks: what it may add to a gap. */
  readonly lookMs: number
  /** The guest started anew. */
  readonly hasBooted: boolean
}

/** A look every millisecond would take a tenth of a slow core from the move that is measured. */
const LOOK_MS = 4
const READ_BYTES = 64 * 1024
/** Before all that runs beside it. */
const PRIORITY = -15

const [pattern = '', starting = '', ...paths] = process.argv.slice(2)
const beat = new RegExp(pattern, 'gm')
const buffer = Buffer.alloc(READ_BYTES)
/** What is there already is history. */
const logs = paths.map((path) => ({ path, at: sizeOf(path) ?? 0, rest: '' }))
let beats = 0
let newest = -1
let longestMs = 0
let lookMs = 0
let heardMs = 0
let lookedMs = performance.now()
let hasBooted = false
let source: (typeof logs)[number] | undefined

function sizeOf(path: string): number | undefined {
  return statSync(path, { throwIfNoEntry: false })?.size
}

/** What was written to the log since the last look. */
function read(log: (typeof logs)[number]): string {
  const size = sizeOf(log.path)
  if (size === undefined || size === log.at) return ''
  // It was too long, and was emptied.
  if (size < log.at) log.at = 0
  const file = openSync(log.path, 'r')
  const bytes = readSync(file, buffer, 0, READ_BYTES, log.at)
  closeSync(file)
  log.at += bytes
  return buffer.toString('latin1', 0, bytes)
}

function look(): void {
  const nowMs = performance.now()
  lookMs = Math.max(lookMs, nowMs - lookedMs)
  lookedMs = nowMs
  for (const log of logs) {
    const text = log.rest + read(log)
    const end = text.lastIndexOf('\n') + 1
    log.rest = text.slice(end)
    const lines = text.slice(0, end)
    const numbers = [...lines.matchAll(beat)].map(([, number]) => Number(number))
    const last = Math.max(...numbers)
    if (last <= newest || numbers.length === 0) continue
    if (log !== source) print({ from: log.path })
    source = log
    if (newest >= 0) {
      longestMs = Math.max(longestMs, nowMs - heardMs)
      beats += numbers.filter((number) => number > newest).length
      hasBooted ||= lines.includes(starting)
    }
    newest = last
    heardMs = nowMs
  }
}

try {
  setPriority(PRIORITY)
} catch {
  // Only root may.
}
const timer = setInterval(look, LOOK_MS)
await inputEnd()
clearInterval(timer)
print({ beats, longestMs, lookMs, hasBooted } satisfies Beats)
