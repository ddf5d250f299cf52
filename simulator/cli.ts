/**
 * `npm run simulate -- SCENARIO|raft|planted|swarm [options]`: runs simulations and prints their results. `--help`
 * lists them. Exit status: 0 all seeds held, 1 a seed failed, 2 usage.
 */
import { readFileSync } from 'node:fs'
import { Argument, Command, CommanderError, InvalidArgumentError } from 'commander'
import { watchStreams } from '../node/cli/streams.ts'
import { runBatch, runHere } from './batch.ts'
import { savedScript, variantCount } from './chain/added-faults.ts'
import { CHAIN, shrunk } from './chain/kind.ts'
import { readScript, type Step } from './chain/script.ts'
import type { Kind, Range, Report } from './kind.ts'
import { PEERS } from './peers.ts'
import { planted } from './planted/cli.ts'
import { BUGS } from './planted/planted.ts'
import { CORES, type CoresJob } from './raft/cores.ts'
import { explain, runFile, writeDown } from './raft/one-seed.ts'
import type { RaftReport } from './raft/run.ts'
import { SCENARIOS as RAFT_SCENARIOS, scenarioNamed as raftScenarioNamed } from './raft/scenarios.ts'
import type { Scenario } from './scenario.ts'
import { SCENARIOS } from './scenarios.ts'
import { type Options as SwarmOptions, reportOf } from './swarm/report.ts'

/** The most failing seeds that are shrunk, because shrinking one seed takes many runs. */
const SHRUNK_MAX = 3

type Seeds = { seed?: number; seeds?: number; threads?: number; twice?: true; json?: true }
type PeersOptions = Seeds & { peers?: number; seconds?: number }
type ChainOptions = Seeds & {
  shops?: number
  script?: Step[]
  addFaults?: string[]
  trace?: true
  shrink: boolean
}
type RaftOptions = Seeds & {
  minutes?: number
  scenario?: string
  history?: string
  raftTrace?: string
  setup?: string
  shrink: boolean
}

async function main(args: readonly string[]): Promise<number> {
  let exit = 2
  const program = new Command('npm run simulate --')
    .usage('SCENARIO|raft|planted|swarm [options]')
    .helpCommand(false)
    .configureHelp({ subcommandTerm: (command) => command.name(), helpWidth: 140 })
    .exitOverride()
    .showHelpAfterError('(--help lists all simulations and options)')
  const end = async (ends: number | Promise<number>): Promise<void> => void (exit = await ends)

  program.commandsGroup('scenarios:')
  addSeeds(
    program
      .command('chain')
      .summary('an office and its shops: every command and every feature, under all faults'),
  )
    .option('--shops <N>', 'number of shops (default and least: 3)', count)
    .option('--script <FILE>', 'run the steps in FILE, as printed for a failing seed', script)
    .option(
      '--add-faults <FILE...>',
      'run saved scripts with one more fault after each step; --seed and --seeds choose among these variants',
    )
    .option('--trace', 'print every command with its end, and what hosts and guests do')
    .option('--no-shrink', 'do not shrink failing seeds')
    .action((options: ChainOptions) => end(chain(options)))
  for (const scenario of SCENARIOS) {
    const { name, summary, virtualMs } = scenario
    addSeeds(program.command(name).summary(`${summary} (${scenario.peers} peers, ${virtualMs / 1_000} s)`))
      .option('--peers <N>', 'number of peers', count)
      .option('--seconds <V>', "virtual seconds to run (default: the scenario's own length)", count)
      .action((options: PeersOptions) => end(peers(scenario, options)))
  }

  program.commandsGroup('other simulations:')
  addSeeds(
    program
      .command('raft')
      .summary('the Raft cores alone under injected faults; raft --help lists scenarios'),
  )
    .option('--minutes <M>', 'virtual minutes of faults (default: 2)', minutes)
    .option('--scenario <NAME>', 'run a scenario listed below instead of random faults', raftScenario)
    .option('--history <FILE>', 'write the client requests and answers of one seed to FILE, as JSON lines')
    .option(
      '--raft-trace <FILE>',
      "write the steps of one seed's mesh group to FILE, for etcd's trace validation",
    )
    .option('--setup <FILE>', 'run the setup in FILE, as printed for a failing seed')
    .option('--no-shrink', 'do not shrink failing seeds')
    .addHelpText('after', `\nscenarios:\n${raftScenarios()}`)
    .action((options: RaftOptions) => end(raft(options)))
  program
    .command('planted')
    .summary('plant known bugs, and check that the simulations find them')
    .addArgument(new Argument('[ID...]', 'bugs to plant (default: all)').choices(BUGS.map(({ id }) => id)))
    .option('--seeds <N>', 'seeds to try per bug (default: 1000)', count)
    .option('--json', 'one line of JSON per bug')
    .action((ids: string[], options: { seeds?: number; json?: true }) => end(planted(ids, options)))
  program
    .command('swarm')
    .summary('1000 peers download one image at once: time against the lower bound, bytes sent by the source')
    .option('--peers <N>', 'number of peers (default: 1000)', count)
    .option('--chunks <N>', 'image size in chunks of 256 KiB (default: 512)', count)
    .option('--up <MBIT>', 'uplink of each peer in Mbit/s (default: 50)', count)
    .option('--down <MBIT>', 'downlink of each peer in Mbit/s (default: 50)', count)
    .option('--source <MBIT>', 'uplink of the source in Mbit/s (default: 50)', count)
    .option('--rtt <MS>', 'round trip between any two peers in ms (default: 40)', count)
    .option('--shared', 'let chunks share a link in parts with half-full queues, as a dozen real peers do')
    .option('--seed <S>', 'seed (default: 1)', count)
    .option('--json', 'one line of JSON')
    .action((options: SwarmOptions & { json?: true }) => end(swarm(options)))

  try {
    await program.parseAsync([...args], { from: 'user' })
    return exit
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error
    return error.exitCode === 0 ? 0 : 2
  }
}

const addSeeds = (command: Command): Command =>
  command
    .option('--seed <S>', 'first seed (default: 1)', count)
    .option('--seeds <K>', 'number of seeds, counted from S (default: 1)', count)
    .option('--threads <T>', 'seeds to run at once (default: one per core)', count)
    .option('--twice', 'run each seed twice and compare the event hashes')
    .option('--json', 'one line of JSON per seed, and one for the batch')

function count(typed: string): number {
  if (!/^[1-9][0-9]{0,8}$/.test(typed)) throw new InvalidArgumentError('Give a whole number of at least 1.')
  return Number(typed)
}

function minutes(typed: string): number {
  const number = Number(typed)
  if (!(number > 0 && number <= 1e6)) throw new InvalidArgumentError('Give a number above 0.')
  return number
}

function script(file: string): Step[] {
  try {
    return readScript(readFileSync(file, 'utf8'))
  } catch (error) {
    throw new InvalidArgumentError((error as Error).message)
  }
}

function raftScenario(typed: string): string {
  if (raftScenarioNamed(typed) === undefined)
    throw new InvalidArgumentError('Run `npm run simulate -- raft --help` for the list.')
  return typed
}

function raftScenarios(): string {
  const width = Math.max(...RAFT_SCENARIOS.map(({ name }) => name.length)) + 2
  return RAFT_SCENARIOS.map(({ name, summary }) => `  ${name.padEnd(width)}${summary}\n`).join('')
}

const rangeOf = ({ seed = 1, seeds = 1, threads }: Seeds): Range => ({
  firstSeed: seed,
  seeds,
  ...(threads !== undefined && { threads }),
})

async function peers(scenario: Scenario, options: PeersOptions): Promise<number> {
  const { peers: count = scenario.peers, seconds } = options
  const isTimed = seconds !== undefined && { virtualMs: seconds * 1_000 }
  const job = { ...rangeOf(options), scenario: scenario.name, peers: count, ...isTimed }
  const exit = await many(PEERS, job, options)
  const peakMiB = Math.round(process.resourceUsage().maxRSS / 1_024)
  if (options.json !== true) process.stdout.write(`  peak memory of this process: ${peakMiB} MiB\n`)
  return exit
}

function chain(options: ChainOptions): Promise<number> {
  const shops = Math.max(3, options.shops ?? 0)
  const saved = options.addFaults?.map((file) => savedScript(file, readFileSync(file, 'utf8')))
  const all = saved && options.seed === undefined && { seeds: variantCount(saved) }
  const job = {
    ...rangeOf({ ...all, ...options }),
    saved,
    shops,
    script: options.script,
    isTraced: options.trace === true,
  }
  return many(CHAIN, job, options, async (failed) => {
    const stream = options.json === true ? process.stderr : process.stdout
    for (const report of options.shrink && !saved ? failed.slice(0, SHRUNK_MAX) : [])
      stream.write(await shrunk(job, report))
  })
}

/** @returns The exit status: 0 when all peers have the image. */
function swarm(options: SwarmOptions & { json?: true }): number {
  const report = reportOf(options)
  const { user } = process.cpuUsage()
  const figures = { ...report, cpu_s: user / 1e6, rss_mib: process.memoryUsage.rss() / 2 ** 20 }
  const lines = Object.entries(figures).map(
    ([name, value]) => `${name.padEnd(18)} ${Number(value.toFixed(3))}\n`,
  )
  process.stdout.write(options.json === true ? `${JSON.stringify(figures)}\n` : lines.join(''))
  return Number.isFinite(report['last_over_tstar']) ? 0 : 1
}

async function raft(options: RaftOptions): Promise<number> {
  const { history, minutes, raftTrace, scenario, setup } = options
  const job: CoresJob = {
    ...rangeOf(options),
    ...(scenario !== undefined && { scenario }),
    ...(minutes !== undefined && { minutes }),
  }
  if (setup !== undefined) return runFile(setup)
  if (history !== undefined || raftTrace !== undefined) {
    return writeDown(job, {
      ...(history !== undefined && { history }),
      ...(raftTrace !== undefined && { raftTrace }),
    })
  }
  return many(CORES, job, options, (failed: readonly RaftReport[]) => {
    for (const each of failed.slice(0, SHRUNK_MAX)) explain(job, each, options.shrink)
  })
}

async function many<Job extends Range, Seed extends Report, Total extends { readonly ok: boolean }>(
  kind: Kind<Job, Seed, Total, Promise<Seed> | Seed>,
  job: Job,
  options: Seeds,
  explainFailed: (failed: readonly Seed[]) => Promise<void> | void = () => {},
): Promise<number> {
  const isJson = options.json === true
  const print = (report: Seed): void =>
    void process.stdout.write(isJson ? `${JSON.stringify(report)}\n` : kind.seedText(report))
  if (options.twice === true) return twice(kind, job, print)
  const failed: Seed[] = []
  const total = await runBatch(kind, job, (report) => {
    print(report)
    if (!report.ok) failed.push(report)
  })
  await explainFailed(failed)
  process.stdout.write(isJson ? `${JSON.stringify(total)}\n` : kind.totalText(total))
  return total.ok ? 0 : 1
}

/**
 * Runs each seed twice. Different hashes mean that the simulation depends on a clock, an ordering or a source of
 * randomness outside the simulator.
 */
async function twice<Job extends Range, Seed extends Report, Total>(
  kind: Kind<Job, Seed, Total, Promise<Seed> | Seed>,
  job: Job,
  print: (report: Seed) => void,
): Promise<number> {
  for (let seed = job.firstSeed; seed < job.firstSeed + job.seeds; seed++) {
    const first = await runHere(kind, job, seed)
    const second = await runHere(kind, job, seed)
    print(first)
    if (first.hash !== second.hash) {
      process.stderr.write(`seed ${seed} is not deterministic: ${first.hash}, then ${second.hash}\n`)
      return 1
    }
    if (!first.ok) return 1
  }
  return 0
}

watchStreams()
process.exitCode = await main(process.argv.slice(2))
