/**
 * Runs one command of `godwit sim`. node/cli/commands/sim.ts starts this file as a child process and prints its
 * messages, because nothing in node/ may import the simulator.
 */
import { availableParallelism } from 'node:os'
import { exit } from '../../protocols/exit.ts'
import type { SimAnswer, SimOrder } from '../../node/cli/commands/sim.ts'
import { failureOf, GodwitError } from '../../protocols/errors.ts'
import { must } from '../../protocols/outcome.ts'
import { describePlan } from '../plan/describe-plan.ts'
import { EXAMPLE } from '../plan/example.ts'
import { parsePlan, type ReadPlan, readPlan } from '../plan/read-plan.ts'
import { compareReports } from '../report/compare.ts'
import { compareText } from '../report/compare-text.ts'
import { reportText, type Terminal, wrapped } from '../report/text.ts'
import { checkReportFolder, writeComparison, writeReport } from '../report/write.ts'
import type { Progress } from './run-seeds.ts'
import { RUNS } from './question.ts'
import { QUESTIONS } from './questions.ts'
import type { StudyResult } from './result.ts'

/** The default number of sites, each with one peer, when no file describes the network. */
const PEERS = 16
/** The limit of `--peers`. A thousand sites already take minutes for each seed. */
const PEERS_MAX = 1_000

const send = (answer: SimAnswer): void => void process.send?.(answer)

async function answer(order: SimOrder, progress: Progress): Promise<number> {
  switch (order.command) {
    case 'list': {
      const rows = QUESTIONS.map(({ about, name, target = '', title }) => ({ name, title, about, target }))
      if (order.terminal === undefined) send({ kind: 'data', name: 'questions', value: rows })
      else send({ kind: 'text', text: rows.map((row) => questionText(row, order.terminal)).join('\n') })
      return 0
    }
    case 'example':
      send({ kind: 'text', text: EXAMPLE })
      return 0
    case 'check': {
      const read = must(readPlan(order.file, order.cwd))
      send(
        order.isText
          ? { kind: 'text', text: describePlan(read) }
          : { kind: 'data', name: 'network', value: read.plan },
      )
      return 0
    }
    case 'compare': {
      const { report } = order
      if (report !== undefined) await checkReportFolder(report)
      const comparison = await compareReports(order.a, order.b)
      if (order.terminal === undefined) send({ kind: 'data', name: 'comparison', value: comparison })
      else send({ kind: 'text', text: await compareText(comparison, order.terminal) })
      if (report !== undefined)
        send({ kind: 'note', text: `the report: ${await writeComparison(report, comparison)}` })
      return 0
    }
    case 'run':
      return run(order, progress)
  }
}

function questionText(
  { about, name, target, title }: { about: string; name: string; target: string; title: string },
  terminal: Terminal = { colour: false, width: undefined },
): string {
  const named = target === '' ? '' : ` --target names ${target}.`
  return `${name}: ${title}\n${wrapped(`${about}${named}`, terminal, '  ', '  ')}`
}

async function run(order: Extract<SimOrder, { command: 'run' }>, progress: Progress): Promise<number> {
  const { report, seed, target, terminal } = order
  const question = QUESTIONS.find(({ name }) => name === order.question)
  if (question === undefined) {
    const names = QUESTIONS.map(({ name }) => name).join(', ')
    throw usage(`no question is called ${order.question} (${names})`, 'godwit sim list')
  }
  const { files, plan } = order.file === undefined ? made(order.peers) : must(readPlan(order.file, order.cwd))
  const why =
    target !== undefined && question.target === undefined
      ? `${question.name} takes no --target`
      : question.refuses?.(plan, target)
  if (why !== undefined) throw usage(why, `godwit sim check ${order.file ?? ''}`.trimEnd())
  if (report !== undefined) await checkReportFolder(report)
  const seeds = order.seeds ?? question.runs ?? RUNS
  const job = {
    firstSeed: seed,
    seeds,
    threads: availableParallelism(),
    question: question.name,
    target,
    plan,
  }
  // This import is lazy because it loads the whole simulator.
  const { runSeeds } = await import('./run-seeds.ts')
  const result: StudyResult | undefined = await runSeeds(question, job, files, progress)
  if (result === undefined) return INTERRUPTED
  if (terminal === undefined) send({ kind: 'data', name: 'study', value: result })
  else send({ kind: 'text', text: await reportText(result, terminal) })
  if (report !== undefined) send({ kind: 'note', text: `the report: ${await writeReport(report, result)}` })
  return result.checks.some(({ state }) => state === 'failed') ? 1 : 0
}

/** Generates a sample network: sites with one peer and one VM each, in two regions that a backbone connects. */
function made(peers = PEERS): Pick<ReadPlan, 'files' | 'plan'> {
  if (peers < 2 || peers > PEERS_MAX) throw usage(`--peers ${peers}: write a number from 2 to ${PEERS_MAX}`)
  const east = Math.max(1, Math.floor(peers * 0.4))
  const text = `name: ${peers} sites
defaults: { rate: 100/20 Mbit/s }
sites:
  - { name: west, count: ${peers - east}, area: west, ping: 10 ms }
  - { name: east, count: ${east}, area: east, ping: 30 ms }
vms:
  - { name: shop, sites: [west, east] }
`
  const none = (file: string): never => {
    throw new Error(`no table ${file}`)
  }
  return { plan: must(parsePlan(text, 'made up', none)).plan, files: [] }
}

const INTERRUPTED = 130

const usage = (why: string, next?: string): GodwitError =>
  new GodwitError({ code: 'USAGE', why, ...(next !== undefined && { next }) })

// Ctrl-C also reaches this process, which ignores it. The parent command decides what Ctrl-C means, and sends `stop`.
process.on('SIGINT', () => {})
process.once('disconnect', () => exit(0))
const stopped = new AbortController()
process.on('message', (message: SimOrder | 'stop') => {
  if (message === 'stop') return stopped.abort()
  const progress = { stopped: stopped.signal, note: (text: string) => send({ kind: 'note', text }) }
  answer(message, progress)
    .catch((error: unknown) => {
      send({ kind: 'failure', failure: failureOf(error) })
      return 1
    })
    .then(
      (exit) => {
        send({ kind: 'end', exit })
        // Messages that were sent before the disconnect are still delivered.
        process.disconnect()
      },
      () => {},
    )
})
