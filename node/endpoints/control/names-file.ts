/**
 * Maintains `names.json` in the data folder, which has the names for shell completion. Completion reads this file
 * instead of asking the peer, because it has a tenth of a second, and must work while the peer is down.
 */
import { readFileSync } from 'node:fs'
import { rename, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Peer } from './peer.ts'

const NOUNS = ['peer', 'site', 'vm', 'image', 'job', 'token', 'group', 'project', 'network'] as const
export type Noun = (typeof NOUNS)[number]
export type Names = Readonly<Record<Noun, readonly string[]>>

const REFRESH_MS = 5_000
/**
 * The delay of an extra early refresh of names.json. It serves a new mesh, whose first names appear shortly after the
 * peer is ready.
 */
const SOON_MS = 1_000
const NAMES_MAX = 2_000
const FILE_BYTES_MAX = 2 * 1024 * 1024

export const namesFile = (dataDir: string): string => join(dataDir, 'names.json')

/**
 * Updates names.json until `stop`. Failed writes are ignored, because only shell completion depends on them. They run
 * off the main thread, so that a peer whose disk hangs can still tell the others.
 */
export function keepNames(peer: Pick<Peer, 'names'>, dataDir: string): { stop(): Promise<void> } {
  let written = ''
  let writing: Promise<void> | undefined
  const refresh = (): void =>
    peer.names((names) => {
      if (!names.ok) return
      const text = JSON.stringify(byNoun((noun) => names.value[noun].slice(0, NAMES_MAX)))
      if (text === written) return
      writing ??= write(namesFile(dataDir), text).then((isWritten) => {
        if (isWritten) written = text
        writing = undefined
      })
    })
  const timers = [setTimeout(refresh, SOON_MS), setInterval(refresh, REFRESH_MS)]
  for (const timer of timers) timer.unref()
  refresh()
  return {
    async stop() {
      for (const timer of timers) clearInterval(timer)
      await writing
    },
  }
}

/** Reads the names for shell completion. Returns undefined if the file is missing or invalid. */
export function readNames(dataDir: string): Names | undefined {
  try {
    const text = readFileSync(namesFile(dataDir), 'utf8')
    if (text.length > FILE_BYTES_MAX) return undefined
    const value = JSON.parse(text) as Partial<Record<Noun, unknown>> | null
    const list = (noun: Noun): string[] => {
      const names: unknown = value?.[noun]
      return Array.isArray(names) ? names.filter((name) => typeof name === 'string') : []
    }
    return byNoun(list)
  } catch {
    return undefined
  }
}

const byNoun = (list: (noun: Noun) => readonly string[]): Names =>
  Object.fromEntries(NOUNS.map((noun) => [noun, list(noun)])) as Names

async function write(file: string, text: string): Promise<boolean> {
  try {
    await writeFile(`${file}.new`, text, { mode: 0o644 })
    await rename(`${file}.new`, file)
    return true
  } catch {
    return false
  }
}
