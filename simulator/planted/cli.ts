/**
 * `npm run simulate -- planted [ID…] [--seeds N] [--json]`: plants each bug in turn and runs seeds until one fails.
 * Exit status: 0 every bug was found, 1 one was missed.
 */
import { spawn } from 'node:child_process'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type { Finding } from '../chain/chain.ts'
import { type Bug, BUGS, SIMULATIONS } from './planted.ts'

/** The default number of seeds that are tried for each bug. */
const SEEDS = 1_000
const ROOT = join(import.meta.dirname, '../..')

type Found = {
  readonly id: string
  readonly name: string
  readonly seeds: number | null
  readonly why: string
  readonly seconds: number
}

type Options = { readonly seeds?: number; readonly json?: boolean }

/** @param ids The bugs to plant; all when empty. */
export async function planted(ids: readonly string[], options: Options): Promise<number> {
  const bugs = BUGS.filter(({ id }) => ids.length === 0 || ids.includes(id))
  let missed = 0
  for (const bug of bugs) {
    const found = await seek(bug, options.seeds ?? SEEDS)
    if (found.seeds === null) missed++
    process.stdout.write(options.json === true ? `${JSON.stringify(found)}\n` : text(found))
  }
  return missed === 0 ? 0 : 1
}

/** Runs seeds until it finds a seed that fails with the bug and passes without it. */
export async function seek(bug: Bug, seeds: number): Promise<Found> {
  const started = performance.now()
  let ran = 0
  let why = ''
  while (why === '' && ran < seeds) {
    const batch = await run(bug, { firstSeed: ran + 1, seeds: seeds - ran, planted: true })
    ran += batch.ran
    // A seed that also fails without the planted bug has found a different bug, and does not count.
    if (batch.failed !== undefined && !(await fails(bug, batch.failed))) why = batch.why
  }
  const seconds = Math.round((performance.now() - started) / 100) / 10
  return { id: bug.id, name: bug.name, seeds: why === '' ? null : ran, why, seconds }
}

const fails = async (bug: Bug, seed: number): Promise<boolean> =>
  (await run(bug, { firstSeed: seed, seeds: 1, planted: false })).failed !== undefined

type Batch = { readonly firstSeed: number; readonly seeds: number; readonly planted: boolean }
/** A line that a simulation prints. `chain` explains a failure by `findings`, and the other simulations by `why`. */
type Report = { seed?: number; ok: boolean; why?: string; findings?: Finding[] }
type Result = { readonly ran: number; readonly failed: number | undefined; readonly why: string }

/** Runs seeds in order until one fails, in a process of its own, with or without the bug. */
async function run(bug: Bug, { firstSeed, seeds, planted: isPlanted }: Batch): Promise<Result> {
  const range = ['--seed', String(firstSeed), '--seeds', String(seeds), '--threads', '1']
  const load = isPlanted ? ['--import', './simulator/planted/load.mjs'] : []
  const child = spawn(
    process.execPath,
    [...load, 'simulator/cli.ts', ...SIMULATIONS[bug.by], ...range, '--json'],
    {
      cwd: ROOT,
      env: { ...process.env, GODWIT_PLANTED: bug.id },
      stdio: ['ignore', 'pipe', 'pipe'],
    },
  )
  let stderr = ''
  child.stderr.on('data', (data: Buffer) => (stderr = (stderr + data.toString()).slice(-2_000)))
  const closed = new Promise<number | null>((resolve) => child.once('close', resolve))
  let ran = 0
  for await (const line of createInterface(child.stdout)) {
    const { seed, ok, findings = [], ...report } = JSON.parse(line) as Report
    const why =
      report.why ?? findings.map(({ rule, subject, what }) => `${rule}: ${subject}: ${what}`).join('; ')
    if (seed === undefined) continue
    ran++
    if (ok || !(why.startsWith(isPlanted ? (bug.rule ?? '') : '') || why.includes('ReferenceError'))) continue
    child.kill()
    await closed
    // A ReferenceError means that the planted edit uses a name that the file does not have.
    if (why.includes('ReferenceError')) throw new Error(`${bug.id}: ${why}`)
    return { ran, failed: seed, why }
  }
  // If the process failed although no seed did, the source with the planted bug does not load.
  if ((await closed) !== 0 && ran < seeds)
    throw new Error(`${bug.id}: the simulation does not run: ${stderr}`)
  return { ran, failed: undefined, why: '' }
}

const text = ({ id, name, seeds, why, seconds }: Found): string =>
  `${id.padEnd(4)} ${name.padEnd(32)} ${seeds === null ? 'MISSED' : `${seeds} seeds`.padEnd(10)} ${seconds} s  ${why.slice(0, 150)}\n`
