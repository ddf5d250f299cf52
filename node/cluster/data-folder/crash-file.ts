/** `crash.json` and `starts.json` tell the next process of a peer how the last ones have ended. An orderly stop deletes both. */
import { readFileSync, writeFileSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { integer, record, text } from '../../../protocols/shape.ts'
import { type BugMark, describeBug } from '../../base/events/bugs.ts'

const shape = record({ why: text(200, 0), atMs: integer(0, 2 ** 48) })
const pathIn = (dataDir: string): string => join(dataDir, 'crash.json')
const startsShape = record({ boot: text(64, 0), atMs: integer(0, 2 ** 48), kills: integer(0, 2 ** 48) })
const startsIn = (dataDir: string): string => join(dataDir, 'starts.json')

/**
 * The number of consecutive kills that is reported as a crash. An operator may kill a peer once or twice, but more
 * kills point to the kernel or to a fault in native code.
 */
const KILLS_MIN = 3
/** The count of how often this peer was killed in a row starts over after one of its processes has run for this long. */
const ROW_MS = 24 * 3_600_000

/**
 * Records a crash. It writes synchronously and bypasses the store, because the process is about to end and the store
 * may be broken.
 */
export function noteCrash(dataDir: string, error: unknown): void {
  try {
    writeFileSync(pathIn(dataDir), JSON.stringify({ why: describeBug(error), atMs: Date.now() }))
  } catch {
    // A failed write of crash.json is ignored. On a full disk only the peer's log output records the crash.
  }
}

export function lastCrash(dataDir: string): BugMark | undefined {
  try {
    return { kind: 'crash', ...shape(JSON.parse(readFileSync(pathIn(dataDir), 'utf8')), 'crash') }
  } catch {
    return undefined
  }
}

/**
 * Records this start, and reports repeated kills as a crash. A killed process can record nothing, so each start counts
 * the earlier starts since the host booted.
 */
function noteStart(dataDir: string, boot: string, atMs: number): BugMark | undefined {
  const kills = killsBefore(dataDir, boot, atMs)
  try {
    writeFileSync(startsIn(dataDir), JSON.stringify({ boot, atMs, kills }))
  } catch {
    // A failure to record this start is ignored, because a peer must start even on a full disk.
  }
  const why = `it has ended ${kills} times in a row without an orderly stop, as by a signal or for lack of memory`
  return kills < KILLS_MIN ? undefined : { kind: 'crash', why, atMs }
}

function killsBefore(dataDir: string, boot: string, atMs: number): number {
  try {
    const last = startsShape(JSON.parse(readFileSync(startsIn(dataDir), 'utf8')), 'starts')
    if (last.boot !== boot) return 0
    return atMs - last.atMs < ROW_MS ? last.kills + 1 : 1
  } catch {
    return 0
  }
}

/**
 * Records this start, and returns the previous crash, if any. A recently recorded bug is preferred, because it says
 * more than a count of kills.
 */
export function crashBefore(dataDir: string, boot: string, atMs: number): BugMark | undefined {
  const killed = noteStart(dataDir, boot, atMs)
  const bug = lastCrash(dataDir)
  return bug !== undefined && atMs - bug.atMs < ROW_MS ? bug : killed
}

export async function forgetCrash(dataDir: string): Promise<void> {
  await Promise.all([pathIn(dataDir), startsIn(dataDir)].map((path) => rm(path, { force: true })))
}
