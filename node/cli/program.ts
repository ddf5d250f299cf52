/** Runs a command line: parses it by the table of commands, and prints every failure in one place. */
import { Command as Parser, CommanderError, Help, Option } from 'commander'
import { GodwitError } from '../../protocols/errors.ts'
import { CONFIG_KEYS, type Flags } from '../base/config/config-keys.ts'
import { clean } from '../base/text.ts'
import { VERSION } from '../base/version.ts'
import { aboutOf, camel, type Command, GLOBAL_OPTIONS, type OptionRow, placeholder } from './command.ts'
import type { Io, Values } from './invocation.ts'
import { COMMANDS, NOUNS } from './commands.ts'
import { envelopeOf, printError, usage } from './failures.ts'
import { askUntilTimeout } from './waits/long-request.ts'
import { Session } from './session.ts'
import { enqueue, QUEUE_FLAGS, queueFor } from './queue.ts'
import {
  commandLists,
  CONFIGURATION,
  configurationLink,
  optionGroups,
  overview,
  pathOf,
  remoteUseAndExits,
  shortHelp,
  withExamples,
} from './help.ts'
import { failureAsTyped, withFullName } from './output/hints.ts'
import { withStartCommand } from './start-command.ts'
import { checkDestinations } from './input/destinations.ts'
import { unlessAsleep } from './sleeping-hosts.ts'

/** The timeout of commands that set no `timeout` of their own. */
const TIMEOUT = '10s'

/** Runs a command line, and returns the exit status. It never throws: a failure is printed to stderr. */
export async function runCli(typed: readonly string[], machine: Io): Promise<number> {
  const { argv, first, io } = withFirstOptions(typed, machine)
  if (argv[0] === 'complete') {
    const { complete } = await import('./completion/completion.ts')
    await complete(argv.slice(1), io)
    return 0
  }
  let session: Session | undefined
  let exit = 0
  const { own, passed } = divided(argv)
  try {
    // An empty --mesh is refused, because an unset variable in a script would otherwise select another mesh.
    if (first[first.indexOf('--mesh') + 1] === '' && first.includes('--mesh'))
      usage('--mesh names no login', 'godwit mesh list')
    const program = buildProgram(io, commandsFor(own), async (command, parser) => {
      session = sessionOf(await ioFor(command, parser, io), command, parser)
      exit = await perform(session, command)
    })
    await program.parseAsync([...schemaless(own), ...passed], { from: 'user' })
    return exit
  } catch (error) {
    if (error instanceof CommanderError && error.exitCode === 0) return 0
    const json = session === undefined ? wantsJson(own) : session.isJson
    const failure = withFullName(
      failureAsTyped(envelopeOf(await withAdvice(error), session?.peer ?? ''), session),
      argv,
    )
    const envelope = { ...failure, next: nextAtPeer(await withStartCommand(failure.next, session), first) }
    io.err(
      error instanceof Incomplete && !json ? overview(error.parser, io.columns) : printError(envelope, json),
    )
    if (own.includes('--debug') && error instanceof Error && envelope.code === 'INTERNAL')
      io.err(`${clean(error.stack ?? '')}\n`)
    return envelope.exit
  } finally {
    session?.close()
  }
}

/** Global options that must come before the command, because some commands have their own options of the same names. */
const FIRST_OPTIONS: Readonly<Record<string, string>> = { '--peer': 'GODWIT_PEER', '--mesh': 'GODWIT_MESH' }

/**
 * Moves a leading --peer and --mesh into their environment variables. `first` holds these options, so that suggested
 * commands can repeat them.
 */
function withFirstOptions(typed: readonly string[], io: Io): { argv: string[]; io: Io; first: string[] } {
  const argv = [...typed]
  const env = { ...io.env }
  const first = [] as string[]
  for (let at = 0; argv[at]?.startsWith('-') === true;) {
    const [flag = '', attached] = (argv[at] ?? '').split(/=(.*)/s)
    const variable = FIRST_OPTIONS[flag]
    if (variable === undefined) at += takesValue(argv[at] ?? '') ? 2 : 1
    else {
      const value = argv.splice(at, attached === undefined ? 2 : 1)[1] ?? attached ?? ''
      env[variable] = value
      first.push(flag, value)
    }
  }
  // --mesh without --peer clears GODWIT_PEER, because that variable names a peer of another mesh.
  if (first.includes('--mesh') && !first.includes('--peer')) env['GODWIT_PEER'] = ''
  return { argv, io: first.length === 0 ? io : { ...io, env }, first }
}

/** Adds the typed --peer and --mesh to a suggested command, unless that command must run locally. */
function nextAtPeer(next: string, first: readonly string[]): string {
  const words = next.replace(/^godwit /, '')
  const command = COMMANDS.find(({ name }) => `${words} `.startsWith(`${name} `))
  const isAsked =
    words !== next && command !== undefined && (command.worksOn ?? command.isLocal) === undefined
  return isAsked && !words.includes('--help') ? ['godwit', ...first, words].join(' ') : next
}

/** With --mesh, and in the client for laptops, a command goes to the peer that the operator has logged in to. */
async function ioFor(command: Command, parser: Parser, io: Io): Promise<Io> {
  if (command.isLocal === true || parser.opts()['allMeshes'] === true) return io
  if (io.isClient === true && command.worksOn !== undefined)
    usage(
      `godwit ${command.name} works on ${command.worksOn}, and this is the client for laptops: type it on a host`,
    )
  if (!io.env['GODWIT_MESH'] && io.isClient !== true) return io
  const { throughLogin } = await import('./logins.ts')
  return { ...io, env: throughLogin(io.env) }
}

const takesValue = (word: string): boolean =>
  GLOBAL_OPTIONS.some(({ flags }) => flags.includes('<') && flags.split(/[ ,]+/).includes(word))

async function perform(session: Session, command: Command): Promise<number> {
  if (command.worksOn !== undefined && (session.io.env['GODWIT_PEER'] ?? '') !== '')
    usage(
      `godwit ${command.name} works on ${command.worksOn}: type it there, without --peer, --mesh and their variables`,
    )
  if (command.isLocal === true && session.has('watch'))
    usage(`godwit ${command.name} asks no peer, so it takes no --watch`)
  if (command.name === 'help') return help(session)
  checkDestinations(session, command)
  if (command.force !== undefined && session.has('force')) {
    const { agreed, isAtTerminal } = await import('./input/confirmation.ts')
    const { question, risk } = command.force
    if (!isAtTerminal(session) && !session.has('yes')) session.warn([risk])
    if (!(await agreed(session, `${risk} ${question}`))) return 1
  }
  const ending = session.isForPerson ? command.ending : undefined
  if (command.destroys?.question !== undefined) {
    const { confirmedByRow } = await import('./input/confirmation.ts')
    if (!(await confirmedByRow(session, command))) return 1
  }
  const run = (): Promise<number> => runForNames(session, command)
  return ending === undefined ? run() : session.endWith(ending, run)
}

async function runForNames(session: Session, command: Command): Promise<number> {
  const last = command.arguments?.at(-1)
  if (session.names.length > 1 && last?.several !== undefined) {
    if (command.runSeveral !== undefined) return command.runSeveral(session)
    const { runEach } = await import('./several.ts')
    return runEach(session, last, (each) => runOne(each, command))
  }
  return runOne(session, command)
}

const runOne = (session: Session, command: Command): Promise<number> =>
  carryOut(session, command).catch((error: unknown) => unlessAsleep(session, error))

async function carryOut(session: Session, command: Command): Promise<number> {
  if ('run' in command) return command.run(session)
  const { instead } = command
  const question = instead !== undefined && session.has(instead.option) ? instead : command
  const { kind, method } = question
  const [name] = Object.values(session.words)
  const params = question.params?.(session.words, session.values) ?? (name === undefined ? {} : { name })
  if (session.has('watch')) {
    const { ANSWER_MS, watch } = await import('./output/watch.ts')
    return watch(session, () => session.ask(method, params, ANSWER_MS), kind)
  }
  const waiting = command.options?.some((option) => QUEUE_FLAGS.includes(option))
    ? await queueFor(session, session.word('vm'))
    : undefined
  if (waiting !== undefined) return enqueue(session, waiting, method, params)
  const ifSlow = question.ifSlow?.(session.words, session.values)
  const answer = question.waits
    ? askUntilTimeout(session, { method, params, ifSlow })
    : session.ask(method, params, session.timeoutMs, ifSlow)
  const answered = await answer
  await question.check?.(session, answered.value as never)
  await session.show(kind, answered)
  return 0
}

async function help(session: Session): Promise<number> {
  if (session.values['json'] === true) {
    const { commandTree } = await import('./output/tree.ts')
    session.io.out(`${JSON.stringify(commandTree(), null, 2)}\n`)
    return 0
  }
  let at = buildProgram(session.io, COMMANDS, () => Promise.resolve(), session.has('all'))
  for (const word of [session.words['noun'], session.words['verb']]) {
    if (word === undefined) break
    const found = at.commands.find((each) => each.name() === word || each.aliases().includes(word))
    if (found === undefined) {
      const { unknownCommand } = await import('./suggestions.ts')
      throw new GodwitError({ code: 'USAGE', ...unknownCommand(at, [word]) })
    }
    at = found
  }
  at.outputHelp()
  return 0
}

type Dispatch = (command: Command, parser: Parser) => Promise<void>

/**
 * Returns the commands for which a parser is needed. Building the parser for all commands takes longer than most
 * commands run, so only help, aliases and typos get all.
 */
function commandsFor(argv: readonly string[]): readonly Command[] {
  let first = 0
  while (takesValue(argv[first] ?? '')) first += 2
  const typed = COMMANDS.find(({ name }) => name.split(' ').every((word, at) => argv[first + at] === word))
  if (typed === undefined) return COMMANDS
  return COMMANDS.filter(({ name }) => `${name} `.startsWith(`${typed.name} `))
}

/** @param hasWholeHelp Whether the help leaves nothing out, as with `help --all`. */
function buildProgram(
  io: Io,
  commands: readonly Command[],
  dispatch: Dispatch,
  hasWholeHelp = false,
): Parser {
  const program = new Parser('godwit')
  program
    .description('Runs virtual machines on the peers of a mesh, and moves them between sites.')
    .version(VERSION, '--version', 'print the version of this program')
    .helpCommand(false)
    .configureHelp({
      showGlobalOptions: true,
      // The parsers of nouns inherit this function.
      formatHelp(parser, helper) {
        if (parser !== program) return withLists(parser, helper)
        return hasWholeHelp ? withLists(parser, helper) + remoteUseAndExits() : shortHelp(parser, io.columns)
      },
    })
    .configureOutput({
      writeOut: (text) => io.out(text),
      // Commander's error output is suppressed, because runCli prints the errors.
      writeErr: () => {},
      getOutHelpWidth: () => io.columns,
      outputError: () => {},
    })
  for (const row of GLOBAL_OPTIONS) if (row.isFirst !== true) program.addOption(optionOf(row))
  guard(program)
  for (const command of commands)
    add(parentOf(program, command.name), command, { columns: io.columns, hasWholeHelp }, dispatch)
  return program
}

/** Formats help with the grouped commands before the options. */
function withLists(parser: Parser, helper: Help): string {
  const plain = Object.assign(Object.create(helper) as Help, { visibleCommands: () => [] })
  const text = Help.prototype.formatHelp.call(plain, parser, plain)
  if (parser.commands.length === 0) return text
  return text.replace('\nOptions:', (title) => `\n${commandLists(parser, helper.helpWidth ?? 80)}${title}`)
}

/**
 * Returns the parser of a command's parent, and creates missing levels. The parent of `raft snapshot save` is `raft
 * snapshot`, whose parent is `raft`.
 */
function parentOf(program: Parser, name: string): Parser {
  const words = name.split(' ').slice(0, -1)
  return words.reduce((parent, word, at) => {
    const there = parent.commands.find((each) => each.name() === word)
    if (there !== undefined) return there
    const path = words.slice(0, at + 1).join(' ')
    const made = parent
      .command(word)
      .description(NOUNS[path]?.summary ?? path)
      .aliases([...(NOUNS[path]?.aliases ?? [])])
      .helpCommand(false)
    guard(made)
    return made
  }, program)
}

function add(
  parent: Parser,
  command: Command,
  { columns, hasWholeHelp }: { columns: number; hasWholeHelp: boolean },
  dispatch: Dispatch,
): void {
  const { aliases = [], arguments: words = [], examples, name, summary } = command
  const about = aboutOf(command)
  const parser = parent.command(name.split(' ').at(-1) ?? name)
  parser
    .aliases([...aliases])
    .summary(summary)
    .description(about === '' ? summary : `${summary}.\n\n${about}`)
  for (const row of words) parser.argument(placeholder(row), row.summary)
  for (const [title, rows] of optionGroups(command)) {
    const isLinked = title === CONFIGURATION && rows.length > 0 && !hasWholeHelp
    for (const row of rows) parser.addOption(optionOf(row).helpGroup(`${title}:`).hideHelp(isLinked))
    if (isLinked) parser.addHelpText('after', configurationLink(name))
  }
  parser.configureHelp({
    showGlobalOptions: true,
    formatHelp: (_, helper) => withExamples(withLists(parser, helper), examples, columns),
  })
  parser.action(() => dispatch(command, parser))
  guard(parser)
}

function optionOf({ choices, flags, otherwise, repeat, summary }: OptionRow): Option {
  const option = new Option(flags, otherwise === undefined ? summary : `${summary} (default: ${otherwise})`)
  if (choices !== undefined) option.choices([...choices])
  if (repeat === true) {
    option.argParser((value: string, before: string[] | undefined) => [...(before ?? []), value])
  }
  return option
}

/** Makes a parser throw its errors together with itself, so that runCli can explain them. */
function guard(parser: Parser): void {
  parser.showSuggestionAfterError(false).exitOverride((error) => {
    if (error.exitCode === 0) throw error
    if (error.code === 'commander.help') throw new Incomplete(parser, `${pathOf(parser)} --help`)
    throw Object.assign(error, { parser })
  })
}

/** Turns an error of a parser into a failure with advice. The code for advice is loaded only then. */
async function withAdvice(error: unknown): Promise<unknown> {
  if (!(error instanceof CommanderError && 'parser' in error)) return error
  const { adviceFor } = await import('./suggestions.ts')
  return new GodwitError({ code: 'USAGE', ...adviceFor(error.parser as Parser, error) })
}

/**
 * The error for a command line without a subcommand, such as `godwit vm`. Text output shows the list of subcommands,
 * and JSON output shows the error.
 */
class Incomplete extends GodwitError {
  readonly parser: Parser

  constructor(parser: Parser, next: string) {
    super({ code: 'USAGE', why: `a command is missing; use ${verbs(parser)}`, next })
    this.parser = parser
  }
}

const verbs = (parser: Parser): string => parser.commands.map((each) => each.name()).join(', ')

function sessionOf(io: Io, command: Command, parser: Parser): Session {
  const values: Values = parser.optsWithGlobals()
  const typed = parser.processedArgs as readonly (string | readonly string[] | undefined)[]
  const words = Object.fromEntries(
    (command.arguments ?? []).map(({ name }, at) => [name, [typed[at]].flat()[0]] as const),
  )
  const list = typed.flatMap((each) => (Array.isArray(each) ? (each as string[]) : []))
  const names = takesRest(command) ? list : [...new Set(list)]
  const named = [...CONFIG_KEYS.map(({ flag }) => flag), 'config']
  const flags: Flags = Object.fromEntries(named.map((flag) => [flag, values[camel(flag)]]))
  return new Session({ io, words, names, values, flags, views: command.views }, command.timeout ?? TIMEOUT)
}

const takesRest = ({ arguments: rows }: Command): boolean => rows?.at(-1)?.rest === true

/**
 * Splits the arguments at `--` into Godwit's own and those that the command passes on. The `--` may be left out, as in
 * `vm exec web ls -l`.
 */
function divided(argv: readonly string[]): { own: readonly string[]; passed: readonly string[] } {
  const own: string[] = []
  let at = 0
  for (; at < argv.length && argv[at] !== '--'; at++) {
    const word = argv[at] ?? ''
    const passing = COMMANDS.find(
      (command) => takesRest(command) && command.name === own.slice(0, 2).join(' '),
    )
    if (word.startsWith('-')) {
      if (takesValue(word) || passing?.options?.some(({ flags }) => flags.startsWith(`${word} <`))) at++
    } else if (own.length === 1 + (passing?.arguments?.length ?? Infinity)) {
      return { own: argv.slice(0, at), passed: ['--', ...argv.slice(at)] }
    } else own.push(word)
  }
  return { own: argv.slice(0, at), passed: argv.slice(at) }
}

/** Replaces `--json=1` by `--json`. The number selects the schema version, and 1 is the only version. */
function schemaless(argv: readonly string[]): string[] {
  return argv.map((word) => {
    const schema = /^--json=(.*)$/.exec(word)?.[1]
    if (schema === undefined) return word
    if (schema !== '1') usage(`--json=${schema.slice(0, 16)}: the only version of the schema is 1`)
    return '--json'
  })
}

/** Returns whether the raw arguments ask for JSON, for errors that occur before they are parsed. */
const wantsJson = (argv: readonly string[]): boolean =>
  argv.some(
    (word, at) =>
      /^(--json(=.*)?|(-o|--output=)jsonl?)$/.test(word) ||
      (/^(-o|--output)$/.test(word) && /^jsonl?$/.test(argv[at + 1] ?? '')),
  )
