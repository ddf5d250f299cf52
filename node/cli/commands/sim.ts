/** `godwit sim`: questions about a network that need no mesh. The simulator answers them in a process of its own. */
import { fork } from 'node:child_process'
import { getCompileCacheDir } from 'node:module'
import { extname, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { type Failure, GodwitError } from '../../../protocols/errors.ts'
import type { ArgumentRow, Command } from '../command.ts'
import { usage } from '../failures.ts'
import type { Session } from '../session.ts'

type Terminal = { readonly colour: boolean; readonly width: number | undefined }

/** A request to the simulator's process. `terminal` is undefined if the answer is wanted as data instead of text. */
export type SimOrder =
  | { readonly command: 'example' }
  | { readonly command: 'list'; readonly terminal: Terminal | undefined }
  | { readonly command: 'check'; readonly cwd: string; readonly file: string; readonly isText: boolean }
  | {
      readonly command: 'run'
      readonly cwd: string
      readonly question: string
      readonly file: string | undefined
      readonly peers: number | undefined
      readonly target: string | undefined
      readonly seed: number
      readonly seeds: number | undefined
      readonly report: string | undefined
      readonly terminal: Terminal | undefined
    }
  | {
      readonly command: 'compare'
      readonly a: string
      readonly b: string
      readonly report: string | undefined
      readonly terminal: Terminal | undefined
    }

export type SimAnswer =
  | { readonly kind: 'text'; readonly text: string }
  | { readonly kind: 'note'; readonly text: string }
  | { readonly kind: 'data'; readonly name: string; readonly value: unknown }
  | { readonly kind: 'failure'; readonly failure: Failure }
  | { readonly kind: 'end'; readonly exit: number }

const SEEDS_MAX = 10_000
const FILE: ArgumentRow = { name: 'file', summary: 'description of your network', file: 'read' }

const ROWS: readonly Command[] = [
  {
    name: 'sim list',
    summary: 'List the questions that the simulator answers',
    examples: [['sim list', 'each question with what is done to the mesh']],
    run: (session) => simulate(session, { command: 'list', terminal: terminalOf(session) }),
  },
  {
    name: 'sim example',
    summary: 'Print the description of a network to start from',
    examples: [['sim example > mesh.yaml', 'then change it to your sites, links and VMs']],
    run: (session) => simulate(session, { command: 'example' }),
  },
  {
    name: 'sim check',
    summary: 'Check the description of a network, and show how it was understood',
    arguments: [FILE],
    examples: [['sim check mesh.yaml', 'name the line and key of the first mistake']],
    run: (session) =>
      simulate(session, {
        command: 'check',
        cwd: session.io.cwd,
        file: session.word('file'),
        isText: session.isText,
      }),
  },
  {
    name: 'sim run',
    summary: 'Answer a question about your network',
    about:
      'Simulates the mesh with real peers on virtual time, once for each seed, and shows the median and the worst run. It needs no ' +
      'running peer. Exit status 1 means that a check failed.',
    arguments: [
      { name: 'question', summary: 'one of `godwit sim list`' },
      {
        ...FILE,
        summary: 'description of your network; without it, sites with a peer each',
        optional: true,
      },
    ],
    options: [
      { flags: '--target <name>', summary: 'the line, site or image that the question is about' },
      { flags: '--peers <count>', summary: 'number of sites without a description (default: 16)' },
      {
        flags: '--seeds <count>',
        summary: 'number of runs',
        otherwise: '20, or 4 for questions with long runs',
      },
      { flags: '--seed <number>', summary: 'seed of the first run', otherwise: '1' },
      { flags: '--report <folder>', summary: 'write a report to this folder', file: 'written' },
    ],
    examples: [
      ['sim run backbone-cut mesh.yaml', 'what happens when the link between most sites fails'],
      ['sim run image-to-all mesh.yaml --report before', 'with a page to show to others'],
      ['sim run idle --peers 40', 'what 40 sites cost when nothing happens'],
    ],
    run: runQuestion,
  },
  {
    name: 'sim compare',
    summary: 'Compare two reports on the same question',
    arguments: [
      { name: 'a', summary: 'folder of a report', file: 'read' },
      { name: 'b', summary: 'folder of another one', file: 'read' },
    ],
    options: [{ flags: '--report <folder>', summary: 'write a page to this folder', file: 'written' }],
    examples: [
      ['sim compare before after', 'what differs by more than chance'],
      ['sim compare before after --report difference', 'with a page to show to others'],
    ],
    run: (session) =>
      simulate(session, {
        command: 'compare',
        a: resolve(session.io.cwd, session.word('a')),
        b: resolve(session.io.cwd, session.word('b')),
        report: reportOf(session),
        terminal: terminalOf(session),
      }),
  },
]

export const SIM_COMMANDS: readonly Command[] = ROWS.map((row) => ({
  ...row,
  worksOn: 'the files of this machine',
}))

function runQuestion(session: Session): Promise<number> {
  const { io, words } = session
  const peers = session.count('peers')
  const seeds = session.count('seeds')
  if (peers !== undefined && words['file'] !== undefined)
    usage('the file says which peers there are: leave out --peers', 'godwit sim run --help')
  return simulate(session, {
    command: 'run',
    cwd: io.cwd,
    question: session.word('question'),
    file: words['file'],
    peers,
    target: session.text('target'),
    seed: session.count('seed') ?? 1,
    seeds: seeds && Math.min(SEEDS_MAX, seeds),
    report: reportOf(session),
    terminal: terminalOf(session),
  })
}

function reportOf(session: Session): string | undefined {
  const typed = session.text('report')
  return typed === undefined ? undefined : resolve(session.io.cwd, typed)
}

/** Returns the terminal's colour and width, or undefined if the output format is for programs. */
const terminalOf = ({ isText, output: { colour, width } }: Session): Terminal | undefined =>
  isText ? { colour, width } : undefined

function simulate(session: Session, order: SimOrder): Promise<number> {
  // The simulator's entry has the same extension as this file: .ts in a checkout, and .js in a package.
  const program = `../../../simulator/study/main${extname(import.meta.url)}`
  const cache = getCompileCacheDir()
  const child = fork(fileURLToPath(new URL(program, import.meta.url)), [], {
    env: { ...process.env, ...(cache !== undefined && { NODE_COMPILE_CACHE: cache }) },
  })
  const ignore = session.io.onInterrupt(() => {
    session.note('ending with the runs that are done')
    child.send('stop')
  })
  child.send(order)
  return new Promise<number>((done, fail) => {
    let shown = Promise.resolve()
    child.on('message', (answer: SimAnswer) => {
      if (answer.kind === 'text') session.io.out(answer.text)
      else if (answer.kind === 'note') session.note(answer.text)
      else if (answer.kind === 'failure') fail(new GodwitError(answer.failure))
      else if (answer.kind === 'data') shown = session.showItem(answer.name, answer.value)
      else shown.then(() => done(answer.exit), fail)
    })
    child.once('error', fail)
    child.once('exit', (code, signal) => fail(new Error(`the simulator ended with ${signal ?? code}`)))
  }).finally(ignore)
}
