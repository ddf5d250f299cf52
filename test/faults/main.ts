/**
 * `npm run faults -- migrate [--count N] [--seed S] [--mode live|cold] [--only TEXT] [--meshes N]`: moves a guest between real hosts, and strikes each
 * move at one of its steps (plan.ts). Prints one line for each, and a summary. `--only` repeats those whose line has this text;
 * `--meshes` strikes in several meshes at once, because most of the time is waiting.
 *
 * `npm run faults -- database [--count MIB] [--package FILE]`: PostgreSQL writes 1 GiB, is killed, moves, and is taken over (database/life.ts).
 *
 * `npm run faults -- failover [--count N] [--seed S] [--only TEXT] [--meshes N] [--guest server]`: strikes a site with an armed VM (failover/strikes.ts).
 *
 * `npm run faults -- chain [--count N] [--seed S] [--only TEXT] [--hours N] [--package FILE]`: lives a week of a chain of shops (chain/week.ts).
 *
 * `npm run faults -- disks [--seed S] [--minutes N] [--ci]`: compares every sector of real disks with a model (disks/main.ts has more options).
 *
 * Exit status: 0 all held, 1 one did not, 2 usage.
 */
import { parseArgs } from 'node:util'
import { random } from '../../simulator/random.ts'
import type { Peer } from '../e2e/support.ts'
import { inject, type Result } from './inject.ts'
import { keepLogs } from './kept-logs.ts'
import { type Injection, type Mode, nameOf, plan, type Scope } from './plan.ts'
import { openScene, type Scene } from './scene.ts'
import { liveDatabase } from './database/life.ts'
import { strikeSites } from './failover/strikes.ts'
import { liveWeeks } from './chain/week.ts'
import { tryDisks } from './disks/main.ts'
import { useQemu10 } from '../guest/qemu-10.ts'

const USAGE =
  'npm run faults -- migrate [--count N] [--seed S] [--mode live|cold] [--only TEXT] [--meshes N]\n' +
  'npm run faults -- database [--count MIB] [--package FILE]\n' +
  'npm run faults -- failover [--count N] [--seed S] [--only TEXT] [--meshes N] [--guest server]\n' +
  'npm run faults -- chain [--count N] [--seed S] [--only TEXT] [--hours N] [--package FILE]\n' +
  'npm run faults -- disks [--seed S] [--minutes N] [--ci]; `disks --help` lists more\n'
const COUNTS = { migrate: 200, database: 1_024, failover: 100, chain: 1 }
/** Of moves that end before their fault can strike. */
const TRIES_MAX = 3
/** Each has three hosts, which take 400 MiB. */
const MESHES_MAX = 8

async function main(args: readonly string[]): Promise<number> {
  if (args[0] === 'disks') return tryDisks(args.slice(1))
  const order = parse(args)
  if (order === undefined) {
    process.stderr.write(USAGE)
    return 2
  }
  const { subject, seed, count, mode, only, meshes } = order
  const print = (line: string): void => void process.stdout.write(`${line}\n`)
  // Earlier ones lose writes of a guest that moves without KVM. Its name also lets a standby start beside a frozen guest of this machine.
  useQemu10()
  if (subject === 'chain') return liveWeeks(order, print)
  if (subject === 'failover') return (await strikeSites(order, print)) ? 0 : 1
  if (subject === 'database') return (await liveDatabase(order, print)) ? 0 : 1
  const dice = random(seed, 'destinations')
  const all = plan(seed, count, mode).map((injection, index) => ({
    injection,
    index: index + 1,
    draw: dice(),
  }))
  const waiting = all.filter(({ injection }) => nameOf(injection).includes(only))
  const totals: Totals = { held: 0, failed: 0, skipped: 0 }
  await Promise.all(Array.from({ length: meshes }, () => work(waiting, totals)))
  const { held, failed, skipped } = totals
  const without = skipped === 0 ? '' : `, ${skipped} cuts left out: no network namespaces`
  const left = waiting.length === 0 ? '' : `, ${waiting.length} not tried: no mesh`
  process.stdout.write(
    `seed ${seed}: ${held + failed} faults, ${held} held, ${failed} failed${without}${left}\n`,
  )
  return failed === 0 && waiting.length === 0 ? 0 : 1
}

type Totals = { held: number; failed: number; skipped: number }
type Waiting = { readonly injection: Injection; readonly index: number; readonly draw: number }

/** Takes one after the other, on a mesh of its own. */
async function work(waiting: Waiting[], totals: Totals): Promise<void> {
  let scene: { readonly of: Scope; readonly is: Scene } | undefined
  for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) {
    const { injection, index, draw } = next
    if (scene?.of !== injection.scope) {
      await scene?.is.close()
      scene = undefined
      const is = await opened(injection.scope)
      // The other meshes go on.
      if (is === undefined) return void waiting.unshift(next)
      scene = { of: injection.scope, is }
    }
    if (injection.fault.does === 'cut' && scene.is.lab.link === 'loopback') {
      totals.skipped++
      continue
    }
    const begunAt = performance.now()
    const { faults, outcome } = await attempt(scene.is, injection, draw)
    const seconds = ((performance.now() - begunAt) / 1_000).toFixed(0)
    const isHeld = faults.length === 0
    totals[isHeld ? 'held' : 'failed']++
    const line = `${isHeld ? 'ok    ' : 'FAILED'} ${String(index).padStart(3)}  ${nameOf(injection)}  (${outcome}; ${seconds} s in all)`
    const more = isHeld ? [] : [...faults, `logs: ${keepLogs(scene.is.mesh)}`]
    process.stdout.write(`${[line, ...more].join('\n         ')}\n`)
    if (isHeld) continue
    // What went wrong must not be taken for the next fault's doing.
    await scene.is.close()
    scene = undefined
  }
  await scene?.is.close()
}

/** A busy machine may need more time for it than tests allow. */
async function opened(scope: Scope, tries = 3): Promise<Scene | undefined> {
  try {
    return await openScene(scope)
  } catch (error) {
    process.stderr.write(`no mesh: ${(error as Error).message}\n`)
    return tries > 1 ? opened(scope, tries - 1) : undefined
  }
}

async function attempt(scene: Scene, injection: Injection, draw: number): Promise<Result> {
  const to = (others: Peer[]): Peer => others[Math.floor(draw * others.length)] as Peer
  try {
    for (let tries = 0; tries < TRIES_MAX; tries++) {
      const result = await inject(scene, injection, to)
      if (result !== undefined) return result
    }
    return { faults: ['its moves end before that step'], outcome: 'not struck' }
  } catch (error) {
    return { faults: [(error as Error).message, ...scene.witness.faults(Infinity)], outcome: 'not over' }
  }
}

type Order = {
  readonly subject: keyof typeof COUNTS
  readonly seed: number
  readonly count: number
  readonly mode: Mode | undefined
  readonly only: string
  readonly meshes: number
  readonly guest: 'counter' | 'server'
  readonly hours: number
  readonly packageFile: string | undefined
}

function parse(args: readonly string[]): Order | undefined {
  try {
    const text = { type: 'string' } as const
    const options = {
      count: text,
      seed: text,
      mode: text,
      only: text,
      meshes: text,
      guest: text,
      hours: text,
      package: text,
    }
    const { positionals, values } = parseArgs({ args: [...args], options, allowPositionals: true })
    const [subject, ...more] = positionals as [Order['subject'], ...string[]]
    const { guest = 'counter' } = values
    if (!Object.hasOwn(COUNTS, subject) || more.length > 0) return undefined
    if (guest !== 'counter' && guest !== 'server') return undefined
    const [seed, count, meshes] = [values.seed ?? 1, values.count ?? COUNTS[subject], values.meshes ?? 1].map(
      Number,
    ) as [number, number, number]
    const mode = values.mode as Mode | undefined
    const isKnown = mode === undefined || mode === 'live' || mode === 'cold'
    const areNumbers =
      Number.isInteger(seed) && Number.isInteger(count) && count > 0 && meshes > 0 && meshes <= MESHES_MAX
    const hours = Number(values.hours ?? 0)
    if (!isKnown || !areNumbers || !Number.isFinite(hours) || hours < 0) return undefined
    return {
      subject,
      seed,
      count,
      mode,
      only: values.only ?? '',
      meshes,
      guest,
      hours,
      packageFile: values.package,
    }
  } catch {
    return undefined
  }
}

process.exitCode = await main(process.argv.slice(2))
