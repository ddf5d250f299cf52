/** `crash.json` tells the next process of a peer which bug has ended the last one. An orderly stop deletes it. */
import { readFileSync, writeFileSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { integer, record, text } from '../../protocols/shape.ts'
import { type BugMark, describeBug } from '../events/bugs.ts'

const shape = record({ why: text(200, 0), atMs: integer(0, 2 ** 48) })
const pathIn = (dataDir: string): string => join(dataDir, 'crash.json')

/** It writes synchronously and past the store, because the process ends next, and the store may be what is broken. */
export function noteCrash(dataDir: string, error: unknown): void {
  try {
    writeFileSync(pathIn(dataDir), JSON.stringify({ why: describeBug(error), atMs: Date.now() }))
  } catch {
    // On a full disk only the log has the crash.
  }
}

export function lastCrash(dataDir: string): BugMark | undefined {
  try {
    return { kind: 'crash', ...shape(JSON.parse(readFileSync(pathIn(dataDir), 'utf8')), 'crash') }
  } catch {
    return undefined
  }
}

export const forgetCrash = (dataDir: string): Promise<void> => rm(pathIn(dataDir), { force: true })
