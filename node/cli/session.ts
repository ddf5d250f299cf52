/** One run of one command: what was typed, the peer it talks to, and the two streams it writes to. */
import { existsSync } from 'node:fs'
import { RULES } from '../../protocols/error-rules.ts'
import { GodwitError } from '../../protocols/errors.ts'
import type { Absence } from '../../protocols/errors/machine.ts'
import { flagOf, type Flags } from '../base/config/config-keys.ts'
import { parseDuration } from '../base/duration.ts'
import type { Answered, ControlClient } from '../endpoints/control/client.ts'
import { type Envelope, envelope, type ErrorEnvelope, errorEnvelope } from '../endpoints/control/envelope.ts'
import { failed, must, type Outcome } from '../../protocols/outcome.ts'
import { clean } from '../base/text.ts'
import { VERSION } from '../base/version.ts'
import { FORMATS, type Io, type Values, type Words } from './invocation.ts'
import { PARTIAL, Refused, usage } from './failures.ts'
import { type Output, parseFormat, render } from './output/formats.ts'
import { messageAsTyped } from './output/hints.ts'
import { askOlder } from '../features/older-peers/command-requests.ts'
import { locate } from './socket-path.ts'
import { type Selection, select } from './output/selection.ts'
import type { Read } from '../base/config/config.ts'
import type { Answer, Method, Params } from '../rpc/operations.ts'
import { Wait } from './waits/wait.ts'
import { answerWithCauses, failureWithCauses } from '../features/older-peers/received.ts'
import type { Views } from './columns/column.ts'

/** The longest delay that setTimeout supports. */
const TIMEOUT_MS_MAX = 2 ** 31 - 1

/** How often a command looks whether a peer has started or stopped. */
const POLL_MS = 200

/** The time after which a slow request prints its hint. Most guests shut down sooner. */
const SLOW_MS = 15_000
/** A wait for a change is given up this long after its limit, so that a link that is down delays no look. */
const CHANGE_MS = 2_000
/**
 * The number of retries after FEATURE_OFF, and their interval. A leader raises its group's feature level within
 * seconds.
 */
const LEVEL_ATTEMPTS = 6
const LEVEL_MS = 500

const DRY_RUN_END = 'dry run: nothing was changed'
const CUT_SHORT = 'it was lost during the command, so a change that was asked for may have been carried out'

/** The parsed command line. */
export type Typed = {
  readonly io: Io
  readonly words: Words
  /** All values of an argument that takes several names, or all remaining words of the command line. */
  readonly names: readonly string[]
  readonly values: Values
  /** Configuration flags, for node/base/config/config.ts. */
  readonly flags: Flags
  /** The views in the command's row. */
  readonly views?: Views | undefined
}

/** Makes the last line from the answer that a pipe would get. It returns undefined if the command has only read. */
export type Sentence<T> = (answer: T, session: Session) => string | undefined

/**
 * How a command ends at a terminal: with a line that says what has happened. Some last lines are the same for all
 * commands: those of a dry run and of a partial success (`endWith`), of a job (commands/job.ts), and of a queued
 * command (queue.ts).
 */
export type Ending = {
  /** The sentence is not made in a dry run, which shows the answer instead. */
  readonly sentence?: Sentence<never>
  /** Whether the fields of the answer are left out, because the last line says all that a person needs of them. */
  readonly hidesAnswer?: true
  /** The last line of a successful run that has no other. */
  readonly otherwise?: string
}

/** The state that is shared when one command runs for several names. */
type Shared = {
  client: Promise<ControlClient> | undefined
  warned: boolean
  /** The warnings that were already printed. */
  readonly warnings: Set<string>
  /** The operator's answers by question, so that each question is asked only once. */
  readonly answers: Map<string, Promise<boolean>>
  /** How the command ends. It is set only at a terminal, for a command that may change something. */
  ending?: Ending
  /** The lines that say what has happened, which are printed after all other output. */
  readonly lastLines: string[]
  /** The notes that say what a change has led to, which are printed after those lines. */
  readonly lastNotes: string[]
}

/** An answer to print. `failures` are the errors for the command's other names, which become part of the JSON. */
type Answers = Answered & {
  readonly failures?: readonly ErrorEnvelope[]
  readonly warnings?: readonly string[]
  /** Set if the answer is the job of a queued command, so that nothing has happened yet. */
  readonly isQueued?: true
}

/** Collects the answers that a command would otherwise print. */
type Sink = (kind: string, answered: Answered) => void

export class Session implements Typed {
  readonly io: Io
  readonly words: Words
  readonly names: readonly string[]
  readonly values: Values
  readonly flags: Flags
  readonly views: Views | undefined
  readonly output: Output
  /** Whether the output is a table for people. */
  readonly isText: boolean
  /** Whether that table goes to a terminal, so that a person reads the command's messages. */
  readonly isForPerson: boolean
  /** Whether the output is JSON. Failures are then printed as JSON too. */
  readonly isJson: boolean
  readonly timeoutMs: number
  /** The time spent waiting for hosts to wake, which does not count against a command's default timeout. */
  wakingMs = 0
  readonly #timeout: string
  readonly #shared: Shared
  readonly #sink: Sink | undefined
  #peer = ''
  /** The host that was woken for each VM, so that the same host is not woken twice. */
  readonly #woken = new Map<string, string>()

  constructor(
    { io, words, names, values, flags, views }: Typed,
    timeout: string,
    shared?: Shared,
    sink?: Sink,
  ) {
    this.io = io
    this.words = words
    this.names = names
    this.values = values
    this.flags = flags
    this.views = views
    this.output = outputOf(io, values)
    this.isText = ['table', 'wide'].includes(this.output.format)
    this.isForPerson = io.stdoutTty && this.isText
    this.isJson = ['json', 'jsonl'].includes(this.output.format)
    this.timeoutMs = durationOf('--timeout', this.text('timeout') ?? timeout)
    this.#timeout = timeout
    this.#shared = shared ?? {
      client: undefined,
      warned: false,
      answers: new Map(),
      warnings: new Set(),
      lastLines: [],
      lastNotes: [],
    }
    this.#sink = sink
  }

  /** Returns a session that runs the same command for one of its names. */
  each(argument: string, name: string, sink: Sink): Session {
    const { io, names, values, flags, views } = this
    const words = { ...this.words, [argument]: name }
    return new Session({ io, words, names, values, flags, views }, this.#timeout, this.#shared, sink)
  }

  /** Returns a session for the same command at the peer of another login. The caller closes that session. */
  async inMesh(login: string, peer = ''): Promise<Session> {
    const { throughLogin } = await import('./logins.ts')
    const env = throughLogin({ ...this.io.env, GODWIT_MESH: login, GODWIT_PEER: peer })
    const { words, names, values, flags, views } = this
    return new Session({ io: { ...this.io, env }, words, names, values, flags, views }, this.#timeout)
  }

  /** Name of the connected peer; empty before the connection. */
  get peer(): string {
    return this.#peer
  }

  /** How a suggested command begins, so that it goes to the mesh of this session. */
  get program(): string {
    const login = this.io.env['GODWIT_MESH']
    return login ? `godwit --mesh ${login}` : 'godwit'
  }

  /** Asks a question once for all names of the command, and returns the cached answer after that. */
  once(question: string, ask: () => Promise<boolean>): Promise<boolean> {
    const { answers } = this.#shared
    // The runs for several names share one terminal, so their questions come one after the other.
    const answer = answers.get(question) ?? Promise.allSettled(answers.values()).then(ask)
    answers.set(question, answer)
    return answer
  }

  text(name: string): string | undefined {
    const value = this.values[name]
    return typeof value === 'string' ? value : undefined
  }

  count(name: string): number | undefined {
    const text = this.text(name)
    if (text === undefined) return undefined
    return /^[1-9]\d{0,8}$/.test(text)
      ? Number(text)
      : usage(`--${flagOf(name)} ${text}: write a number of 1 or more`)
  }

  word(name: string): string {
    return this.words[name] ?? usage(`${name} is missing`)
  }

  has(name: string): boolean {
    return this.values[name] === true
  }

  /**
   * Returns --timeout if it was typed, or else `otherwiseMs`. Use it for a wait that is longer than the command's
   * default timeout.
   */
  timeoutOr(otherwiseMs: number): number {
    return this.text('timeout') === undefined ? otherwiseMs : this.timeoutMs
  }

  /** Reads this host's configuration. The configuration code is loaded lazily. */
  async readConfig(flags: Flags = this.flags): Promise<Read> {
    const { readConfig } = await import('../base/config/config.ts')
    return must(await readConfig(flags, this.io.env))
  }

  /** Sends a request like `ask`, and returns only the answer's value. */
  async get<M extends Method>(method: M, params: object = {}, timeoutMs?: number): Promise<Answer<M>> {
    return (await this.ask(method, params, timeoutMs)).value
  }

  /** Sends a request, prints the answer, and returns its value. */
  async print<M extends Method>(
    kind: string,
    method: M,
    params: object = {},
    timeoutMs?: number,
  ): Promise<Answer<M>> {
    const answered = await this.ask(method, params, timeoutMs)
    await this.show(kind, answered)
    return answered.value
  }

  /**
   * Sends a request to the peer. Parameters that are undefined are not sent, so an older peer need not know them.
   *
   * @param ifSlow A hint to print if the answer takes long.
   * @throws GodwitError the peer's failure, TIMEOUT, or DAEMON_UNREACHABLE.
   */
  async ask<M extends Method>(
    method: M,
    params: object,
    timeoutMs = this.timeoutMs,
    ifSlow?: string,
  ): Promise<Answered<Answer<M>>> {
    const begun = this.io.nowMs()
    const client = await this.#connected()
    if (client.hello.checksNames !== true)
      await (await import('./exact-names.ts')).checkForOlder(this, method, params)
    const hint =
      ifSlow === undefined ? undefined : setTimeout(() => this.note(`still waiting; ${ifSlow}`), SLOW_MS)
    const request = { method, params, timeoutMs }
    let answered = await client.ask(method, params, timeoutMs)
    // FEATURE_OFF is retried if no member is known to lack the feature level. The group may have just formed, and be
    // about to agree on its level.
    for (let attempt = 0; attempt < LEVEL_ATTEMPTS; attempt++) {
      if (answered.ok || answered.failure.code !== 'FEATURE_OFF' || answered.failure.lacking.length > 0) break
      await this.io.sleep(LEVEL_MS)
      answered = await client.ask(method, params, timeoutMs)
    }
    if (!answered.ok && answered.failure.code === 'SIGNATURE_NEEDED') {
      const { askSigned } = await import('./credentials/signed-request.ts')
      answered = await askSigned(this, client, request, answered).finally(() => clearTimeout(hint))
    }
    const outcome = answered.ok ? answered : ((await askOlder(client, request, answered.failure)) ?? answered)
    clearTimeout(hint)
    if (this.has('verbose')) this.note(`${method}: ${this.peer} answered in ${this.io.nowMs() - begun} ms`)
    if (outcome.ok)
      return { ...outcome.value, value: answerWithCauses(method, outcome.value.value) } as Answered<Answer<M>>
    if (outcome.failure.code === 'DAEMON_UNREACHABLE') {
      // Only the failed connection is closed, because the command's run for another name on its command line may
      // already have reconnected.
      if ((await this.#shared.client?.catch(() => undefined)) === client) this.close()
      throw new GodwitError({ ...outcome.failure, meanwhile: CUT_SHORT })
    }
    if (!Object.hasOwn(RULES, outcome.failure.code))
      throw new Refused(errorEnvelope(outcome.failure, this.peer))
    const failure = failureWithCauses(outcome.failure)
    if (
      failure.code === 'HOST_ASLEEP' &&
      !this.has('dryRun') &&
      this.#woken.get(failure.vm) !== failure.peer
    ) {
      this.#woken.set(failure.vm, failure.peer)
      await (await import('./waits/wake.ts')).wakeFor(this, failure)
      if (this.text('timeout') === undefined) this.wakingMs += this.io.nowMs() - begun
      return this.ask(method, params, timeoutMs, ifSlow)
    }
    const isLate = failure.code === 'TIMEOUT' && failure.next === undefined && ifSlow !== undefined
    throw new GodwitError(isLate ? { ...failure, next: ifSlow } : failure)
  }

  /** Prints data to stdout, and warnings to stderr. */
  async show(kind: string, answered: Answers, output: Output = this.output): Promise<void> {
    const { hidesAnswer, sentence } = this.#shared.ending ?? {}
    // An answer with `failures` joins the answers for several names, each of which has its last line already.
    const hasSentence = !this.has('dryRun') && answered.failures === undefined && !answered.isQueued
    const line = hasSentence ? sentence?.(answered.value as never, this) : undefined
    if (line !== undefined) this.conclude(line)
    const isReplaced = answered.isQueued ?? (hidesAnswer && (sentence === undefined || line !== undefined))
    if (output.isBrief && isReplaced) return this.warn(answered.warnings)
    if (this.#sink !== undefined) return this.#sink(kind, answered)
    const { asOf, failures = [], value, warnings = [] } = answered
    const whole = envelope(kind, value, asOf)
    let shown: Envelope = whole
    if (whole.items !== undefined) {
      const page = await select(kind, whole.items, this.selection(), this.views)
      shown = {
        ...envelope(kind, page.items, asOf),
        ...(page.nextPageToken && { nextPageToken: page.nextPageToken }),
        ...(failures.length > 0 && { failures }),
      }
      if (page.nextPageToken !== undefined) this.note(`more items follow: --page-token ${page.nextPageToken}`)
      const isConcluded = this.#shared.lastLines.length > 0
      if (page.items.length === 0 && output.format === 'table' && !isConcluded) this.note('none')
    }
    shown = { ...shown, warnings: [...shown.warnings, ...warnings] }
    this.io.out(await render(shown, { ...output, nowMs: this.io.nowMs(), views: this.views }))
    for (const warning of shown.warnings) this.note(`warning: ${warning}`)
  }

  /** Prints a value that does not come from a peer. */
  showItem(kind: string, value: unknown, output?: Output): Promise<void> {
    return this.show(kind, { value, asOf: new Date(this.io.nowMs()).toISOString() }, output)
  }

  note(text: string): void {
    if (!this.has('quiet')) this.io.err(`${clean(messageAsTyped(text, this))}\n`)
  }

  /** Keeps a line that says what has happened for the end of the command. Only a terminal gets it. */
  conclude(text: string): void {
    if (this.#shared.ending !== undefined) this.#shared.lastLines.push(text)
  }

  /** Prints a note at once for a pipe, and as a last line for a terminal. */
  noteLast(text: string): void {
    if (this.#shared.ending === undefined) this.note(text)
    else this.#shared.lastNotes.push(text)
  }

  /** Tells a script that a dry run has changed nothing. At a terminal, `endWith` says so for every command. */
  noteDryRun(): void {
    if (this.has('dryRun') && this.#shared.ending === undefined) this.note(DRY_RUN_END)
  }

  /** Runs a command that may change something, and then prints what has happened. */
  async endWith(ending: Ending, run: () => Promise<number>): Promise<number> {
    const { lastLines, lastNotes } = this.#shared
    this.#shared.ending = ending
    try {
      const exit = await run().finally(() => lastLines.push(...lastNotes))
      if (this.has('dryRun')) lastLines.push(DRY_RUN_END)
      else if (exit === PARTIAL) lastLines.push('the command succeeded only in part: see the messages above')
      else if (exit === 0 && lastLines.length === 0 && ending.otherwise) lastLines.push(ending.otherwise)
      return exit
    } finally {
      for (const line of lastLines) this.note(line)
    }
  }

  /** Prints each warning once. Unlike notes, warnings are also printed with --quiet. */
  warn(texts: readonly string[] = []): void {
    const { warnings } = this.#shared
    const shown = texts.map((text) => messageAsTyped(text, this))
    for (const text of shown) if (!warnings.has(text)) this.io.err(`warning: ${clean(text)}\n`)
    for (const text of shown) warnings.add(text)
  }

  /** Waits for a change on a peer, and returns that peer's count of changes. Returns undefined if it cannot tell. */
  async untilChange(params: Params<'changes.wait'>): Promise<number | undefined> {
    const client = await this.#shared.client?.catch(() => undefined)
    if (client?.hello.announcesChanges !== true) return undefined
    const answered = await client.ask('changes.wait', params, params.limitMs + CHANGE_MS)
    return answered.ok ? (answered.value.value as Answer<'changes.wait'>).count : undefined
  }

  /** Whether the peer closes the connection within this time. A peer that stops does so after it has unlocked its data folder. */
  async closesWithin(timeoutMs: number): Promise<boolean> {
    const client = await this.#shared.client
    const wait = new Wait(this, timeoutMs)
    while (client?.isClosed() === false) if (!(await wait.pause(POLL_MS))) return false
    return true
  }

  /**
   * Drops a connection that the peer has closed, so that the next request reconnects. Call it after a long pause, in
   * which the peer may have restarted.
   */
  async dropLostConnection(): Promise<void> {
    if ((await this.#shared.client)?.isClosed() === true) this.close()
  }

  close(): void {
    const { client } = this.#shared
    this.#shared.client = undefined
    client?.then(
      (each) => each.close(),
      () => {},
    )
  }

  async #connected(): Promise<ControlClient> {
    this.#shared.client ??= this.#connect()
    try {
      const client = await this.#shared.client
      this.#peer = client.hello.peer
      return client
    } catch (error) {
      this.#shared.client = undefined
      throw error
    }
  }

  async #connect(): Promise<ControlClient> {
    const { connectControl } = await import('../endpoints/control/client.ts')
    if (this.io.connect !== undefined) return must(this.io.connect())
    const { dataDir, socket, viewerSocket } = await locate(this.flags, this.io)
    const isNamed = this.flags['socket'] !== undefined || (this.io.env['GODWIT_SOCKET'] ?? '') !== ''
    const isUsual = !isNamed && this.flags['data-dir'] === undefined && !this.io.env['GODWIT_DATA_DIR']
    const connect = (): Promise<Outcome<ControlClient>> => connectControl(socket, VERSION)
    const first = isUsual ? await this.#onceStarted(connect) : await connect()
    const isDenied = !first.ok && first.failure.code === 'IO' && viewerSocket !== undefined
    const asViewer = isDenied ? await connectControl(viewerSocket, VERSION) : first
    const connected = asViewer.ok ? asViewer : first
    if (!connected.ok && connected.failure.code === 'DAEMON_UNREACHABLE' && !isNamed) {
      const absence = typeof socket === 'string' ? await this.#absenceOf(dataDir) : undefined
      if (absence !== undefined) throw new GodwitError({ ...connected.failure, absence })
      if (!existsSync(dataDir)) throw new GodwitError({ ...connected.failure, isNew: true })
    }
    const client = must(connected)
    const { version } = client.hello
    if (version !== VERSION && !this.#shared.warned) {
      this.#shared.warned = true
      this.note(`warning: the peer runs godwit ${version}, and this command is ${VERSION}`)
    }
    return client
  }

  /** Returns why the data folder of this host is locked or not mounted, if it is. */
  async #absenceOf(dataDir: string): Promise<Absence | undefined> {
    const { absenceOf } = await import('../cluster/data-folder/absence.ts')
    const read = await this.readConfig({ config: this.flags['config'] }).catch(() => undefined)
    return read && absenceOf({ dataDir, markDir: read.config.markDir })
  }

  /**
   * Retries the connection while the systemd unit is starting. So a command right after `systemctl start --no-block`,
   * or after a boot, waits instead of failing.
   */
  async #onceStarted(connect: () => Promise<Outcome<ControlClient>>): Promise<Outcome<ControlClient>> {
    const wait = new Wait(this)
    for (;;) {
      const connected = await connect()
      if (connected.ok || connected.failure.code !== 'DAEMON_UNREACHABLE') return connected
      const { isUnitStarting } = await import('../base/systemd.ts')
      if (!(await isUnitStarting())) return connected
      if (!(await wait.pause(POLL_MS))) return failed({ ...connected.failure, isStarting: true })
    }
  }

  selection(): Selection {
    return {
      filters: this.list('filter'),
      project: this.text('project'),
      labels: this.list('label'),
      sortBy: this.text('sortBy'),
      limit: this.count('limit'),
      pageToken: this.text('pageToken'),
    }
  }

  /** Values of a repeatable option. */
  list(name: string): readonly string[] {
    const value = this.values[name]
    return Array.isArray(value) ? (value as readonly string[]) : []
  }
}

function outputOf(io: Io, values: Values): Output {
  const text = typeof values['output'] === 'string' ? values['output'] : 'table'
  const parsed =
    parseFormat(values['json'] === true ? 'json' : text) ?? usage(`-o ${text}: use ${FORMATS.join(', ')}`)
  const columns = typeof values['columns'] === 'string' ? values['columns'] : undefined
  const dull = values['color'] === false || (io.env['NO_COLOR'] ?? '') !== '' || io.env['TERM'] === 'dumb'
  const width = io.stdoutTty && columns === undefined ? io.columns : undefined
  const isBrief = io.stdoutTty && columns === undefined && parsed.format === 'table'
  return { ...parsed, isBrief, columns, colour: io.stdoutTty && !dull, nowMs: io.nowMs(), width }
}

export function durationOf(flag: string, text: string): number {
  const ms = parseDuration(text)
  if (ms === undefined || ms < 1) return usage(`${flag} ${text}: write a duration: 500ms, 10s, 30m, 2h`)
  return Math.min(ms, TIMEOUT_MS_MAX)
}
