/**
 * The disk that two years of history take: values of a host and 50 VMs go through the rings and LevelDB of a peer at full speed, on a clock that
 * this file moves. The last 31 days have a reading every 10 s, as in a peer. Of the time before only hourly means remain, so it has a reading
 * an hour.
 */
import { mkdtemp, readdir, rm, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { changesOf } from '../../../node/observation/history/history.ts'
import { type Effect, flush, newRings, record } from '../../../node/observation/history/rings.ts'
import { HOST, MEASURES, type Subject, TIERS } from '../../../node/rpc/history-tiers.ts'
import type { Outcome } from '../../../protocols/outcome.ts'
import { openHistory } from '../../../storage/level/history-store.ts'
import { type Bench, lower } from '../bench.ts'

const VMS = 50
const HOUR = 3_600_000
const DAY = 24 * HOUR
const YEARS_MS = 732 * DAY
const DENSE_MS = 31 * DAY
/** LevelDB compacts in the background; without a change for this long it has settled. */
const STILL_MS = 5_000
const STILL_MS_MAX = 120_000

type HistorySize = { readonly bytes: number; readonly blocks: number; readonly seconds: number }

export const HISTORY = `history of ${VMS} VMs over two years`

export const historySize: Bench = async ({ print }) => {
  const { blocks, bytes, seconds } = await measureHistory(print)
  return {
    rows: [lower(HISTORY, 'disk_mib', bytes / 1024 ** 2, 'MiB', { must: 200 })],
    note: `${blocks} records of history, written in ${seconds.toFixed(0)} s`,
  }
}

async function measureHistory(print: (line: string) => void): Promise<HistorySize> {
  const folder = await mkdtemp(join(tmpdir(), 'godwit-history-'))
  const startedMs = performance.now()
  try {
    await fill(folder, print)
    // As after a restart of the peer, which also ends the log of the last writes.
    const opened = await openHistory(folder)
    if (!opened.ok) throw new Error(JSON.stringify(opened.failure))
    const bytes = await settledBytes(folder)
    const blocks = opened.value.keys.length
    await opened.value.close()
    return { bytes, blocks, seconds: (performance.now() - startedMs) / 1_000 }
  } finally {
    await rm(folder, { recursive: true })
  }
}

async function fill(folder: string, print: (line: string) => void): Promise<void> {
  const opened = await openHistory(folder)
  if (!opened.ok) throw new Error(JSON.stringify(opened.failure))
  const store = opened.value
  const rings = newRings(() => [])
  const endMs = Date.UTC(2026, 11, 1)
  const denseMs = endMs - DENSE_MS
  const write = async (effects: readonly Effect[]): Promise<void> => {
    if (effects.length === 0) return
    const outcome = await new Promise<Outcome<void>>((resolve) => store.write(changesOf(effects), resolve))
    if (!outcome.ok) throw new Error(JSON.stringify(outcome.failure))
  }
  let day = 0
  for (let atMs = endMs - YEARS_MS; atMs < endMs; atMs += atMs < denseMs ? HOUR : TIERS[0].stepMs) {
    await write(record(rings, atMs + TIERS[0].stepMs / 2, valuesAt()))
    if (atMs >= denseMs && (atMs - denseMs) / DAY >= day) print(`history: day ${++day} of ${DENSE_MS / DAY}`)
  }
  await write(flush(rings))
  await store.close()
}

const subjects: readonly Subject[] = [
  HOST,
  ...Array.from({ length: VMS }, (_, at) => `harbour1-01JD6ZXQ9Y3V5T7W8K2M4N${String(at).padStart(4, '0')}`),
]

/** Random digits: real values compress a little better. */
const valuesAt = (): Map<Subject, Float64Array> =>
  new Map(
    subjects.map((subject) => [
      subject,
      Float64Array.from(MEASURES, (measure) =>
        measure === 'diskUsed' && subject !== HOST
          ? Number.NaN
          : Math.random() * (measure === 'cpu' ? 1 : 1e6),
      ),
    ]),
  )

async function settledBytes(folder: string): Promise<number> {
  const endMs = performance.now() + STILL_MS_MAX
  for (let before = await bytesIn(folder); ;) {
    await sleep(STILL_MS)
    const now = await bytesIn(folder)
    if (now === before || performance.now() > endMs) return now
    before = now
  }
}

/** What the files take on disk. One may go while they are counted. */
async function bytesIn(folder: string): Promise<number> {
  const names = await readdir(folder)
  const sizes = names.map((name) =>
    stat(join(folder, name)).then(
      ({ blocks }) => blocks * 512,
      () => 0,
    ),
  )
  return (await Promise.all(sizes)).reduce((sum, size) => sum + size, 0)
}
