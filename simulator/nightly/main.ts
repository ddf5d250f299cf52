/**
 * `npm run nightly -- --minutes N`: walks through all simulations with new seeds, each twice, which must give equal
 * hashes. A folder keeps the summary, and each failed seed until it passes. Exit status: 0 all passed, 1 something
 * failed, 2 usage.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { Command, InvalidArgumentError } from 'commander'
import { exit } from '../../protocols/exit.ts'
import { commit } from '../../node/base/commit.ts'
import { Thread } from '../batch.ts'
import { type Fault, shrunk, walk } from './night.ts'
import { SUBJECTS } from './subjects.ts'
import { summary } from './summary.ts'
import { makeFolder } from '../../storage/files/system/folders.ts'

/**
 * The number of seeds reserved for each day. No night runs that many seeds of one simulation, so each night has new
 * seeds.
 */
const SEEDS_A_DAY = 10_000
const DAY_MS = 86_400_000
const PROGRESS_MS = 5_000

const number = (typed: string): number => {
  const given = Number(typed)
  if (!(given > 0 && given < 1e12)) throw new InvalidArgumentError('Give a number above 0.')
  return given
}

const { minutes, seed, folder } = new Command('npm run nightly --')
  .requiredOption(
    '--minutes <N>',
    'begin no seed after this time; to shrink what failed takes some minutes more',
    number,
  )
  .option('--seed <S>', 'first seed (default: one that no other day uses)', number)
  .option('--folder <DIR>', 'where summary.md and faults.json are kept', '.cache/nightly')
  .exitOverride(({ exitCode }) => exit(exitCode === 0 ? 0 : 2))
  .parse()
  .opts<{ minutes: number; seed?: number; folder: string }>()

makeFolder(folder)
const faultsFile = join(folder, 'faults.json')
const summaryFile = join(folder, 'summary.md')
const started = Date.now()
const firstSeed = seed ?? Math.floor(started / DAY_MS) * SEEDS_A_DAY

let isStopped = false
process.once('SIGINT', () => {
  isStopped = true
  process.stderr.write('ending after the seeds that run; Ctrl-C again ends at once\n')
})

const threads = Array.from({ length: availableParallelism() }, () => new Thread())
let toldMs = started
const night = await walk({
  subjects: SUBJECTS,
  firstSeed,
  kept: keptIn(faultsFile),
  threads,
  isOver: () => isStopped || Date.now() - started > minutes * 60_000,
  onSeed({ subjects, faults }) {
    if (Date.now() - toldMs < PROGRESS_MS) return
    toldMs = Date.now()
    const seeds = [...subjects.values()].reduce((sum, each) => sum + each.seeds, 0)
    process.stderr.write(
      `${Math.round((toldMs - started) / 1_000)} s: ${seeds} seeds, ${faults.length} failed\n`,
    )
  },
})
await Promise.all(threads.map((thread) => thread.end()))

const faults = shrunk(night.faults, SUBJECTS)
const text = summary(
  {
    day: new Date(started).toISOString().slice(0, 10),
    commit: commit(),
    firstSeed,
    minutes: (Date.now() - started) / 60_000,
  },
  { ...night, faults },
)
writeFileSync(faultsFile, `${JSON.stringify(faults, undefined, 2)}\n`)
writeFileSync(summaryFile, text)
process.stdout.write(text)
process.exitCode = faults.length === 0 ? 0 : 1

function keptIn(file: string): readonly Fault[] {
  try {
    return JSON.parse(readFileSync(file, 'utf8')) as readonly Fault[]
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return []
    throw error
  }
}
