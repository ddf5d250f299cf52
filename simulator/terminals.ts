/**
 * Runs the real command line against simulated peers. Only its connection and its clock are replaced.
 *
 * Invariant: only one thing runs at a time. Virtual time stands still while a command works, and waits end one after
 * the other, in the order in which the simulation has ended them. So a run repeats exactly, however long a command
 * takes to load its modules.
 */
import { setImmediate as turn } from 'node:timers/promises'
import { VERSION } from '../node/base/version.ts'
import type { Io } from '../node/cli/invocation.ts'
import { runCli } from '../node/cli/program.ts'
import type { Node } from '../node/compose.ts'
import { checkParams } from '../node/endpoints/control/answer.ts'
import type { Answered, ControlClient } from '../node/endpoints/control/client.ts'
import { CONTROL_MAJOR } from '../node/endpoints/control/protocol.ts'
import { isMethod, OPERATIONS } from '../node/rpc/operations.ts'
import type { Failure } from '../protocols/errors.ts'
import { failed, ok, type Outcome } from '../protocols/outcome.ts'
import { spelled } from '../protocols/wording/phrases.ts'
import type { SimHost } from './host.ts'
import type { Random } from './random.ts'
import type { World } from './world.ts'

export type Ran = { readonly code: number; readonly out: string; readonly err: string }
export type Exchange = {
  readonly method: string
  readonly params: unknown
  readonly outcome: Outcome<Answered>
}

/** A running command, with the number of its calls that are waiting for the simulation. */
type Running = { waits: number; readonly exchanges: Exchange[] }

/** A command that waits for the simulation resumes within this many virtual ms after its wait has ended. */
const STEP_MS = 2
/** The commands' working directory as peers see it. It replaces the real directory, whose name differs in each run. */
const FOLDER = '/nonexistent/operator'

export class Terminals {
  /** The files with secrets that commands have written, by their paths. */
  readonly files = new Map<string, string>()
  readonly #shell: Pick<Io, 'cwd' | 'env'>
  readonly #world: World
  readonly #dice: Random
  readonly #running = new Set<Running>()
  readonly #ended: (() => void)[] = []
  readonly #awaitingChange = new Set<() => void>()
  /** The unanswered requests. `lose` fails a request when its peer has exited. */
  readonly #open = new Set<{ host: SimHost; node: Node; lose(): void }>()

  constructor(world: World, shell: Pick<Io, 'cwd' | 'env'> = { cwd: FOLDER, env: {} }) {
    this.#shell = shell
    this.#world = world
    this.#dice = world.random('terminals')
  }

  /**
   * Runs the simulation until `play` has settled, and calls `check` after each event. `play` may await only the methods
   * of this class.
   */
  async drive<T>(play: Promise<T>, untilMs: number, check: () => void): Promise<T> {
    const world = this.#world
    const state = { isOver: false }
    const end = (): void => void (state.isOver = true)
    play.then(end, end)
    for (await turn(); !state.isOver; await turn()) {
      if (this.#running.values().some(({ waits }) => waits === 0)) continue
      while (this.#ended.length === 0) {
        if (world.nowMs > untilMs) throw new Error('a command does not end')
        world.run(world.nowMs + STEP_MS, check)
        for (const request of this.#open) if (request.host.node !== request.node) request.lose()
      }
      this.#ended.shift()?.()
    }
    return play
  }

  /** @param isAsked Whether a person can be asked a question, whose answer is `stdin`. */
  async type(
    host: SimHost,
    words: readonly string[],
    stdin = '',
    isAsked = false,
  ): Promise<Ran & { exchanges: Exchange[] }> {
    const command: Running = { waits: 0, exchanges: [] }
    const printed = { out: '', err: '' }
    const io: Io = {
      out: (text) => void (printed.out += text),
      err: (text) => void (printed.err += text),
      readAll: () => Promise.resolve(Buffer.from(stdin)),
      readLine: () => Promise.resolve(stdin),
      stdinTty: isAsked,
      stdoutTty: false,
      stderrTty: isAsked,
      columns: 80,
      env: { HOME: '/nonexistent', ...this.#shell.env },
      cwd: this.#shell.cwd,
      nowMs: () => this.#world.clock().wallMs(),
      sleep: (ms) => this.#wait(command, (done) => void this.#world.after(ms, done)),
      newKey: () => Buffer.from(Array.from({ length: 32 }, () => this.#dice.below(256))),
      privateFiles: {
        machine: 'desk',
        write: (path, text) => Promise.resolve(void this.files.set(path, text)),
        read: (path) => Promise.resolve(this.files.get(path)),
        remove: (path) => void this.files.delete(path),
        isSame: (one, other) => one === other,
      },
      onInterrupt: () => () => {},
      stopped: () => new Promise(() => {}),
      connect: () => this.connect(host, command),
    }
    // This wait makes two commands that are started together run one at a time too.
    await this.sleep(0)
    this.#running.add(command)
    const code = await runCli(words, io)
    this.#running.delete(command)
    return { code, ...printed, exchanges: command.exchanges }
  }

  sleep(ms: number): Promise<void> {
    return this.wait((done) => void this.#world.after(ms, done))
  }

  /** Waits until some command asks a peer for a change, but for at most `withinMs`. */
  nextChange(withinMs: number): Promise<void> {
    return this.wait((done) => {
      const end = (): void => {
        if (this.#awaitingChange.delete(end)) done()
      }
      this.#awaitingChange.add(end)
      this.#world.after(withinMs, end)
    })
  }

  /** Calls `begin`, and waits until the simulation calls the `done` that `begin` was given. */
  wait<T = void>(begin: (done: (value: T) => void) => void): Promise<T> {
    return this.#wait({ waits: 0 }, begin)
  }

  connect(host: SimHost, command: Running = { waits: 0, exchanges: [] }): Outcome<ControlClient> {
    const { node, terms } = host
    const lost = failed({ code: 'DAEMON_UNREACHABLE', socket: terms.name })
    if (node === undefined || !host.isServing) return lost
    return ok({
      hello: {
        version: VERSION,
        protocol: CONTROL_MAJOR,
        peer: terms.name,
        checksNames: true,
        announcesChanges: true,
      },
      isClosed: () => host.node !== node,
      close: () => {},
      ask: (method, params, afterMs) =>
        this.#wait(command, (done) => {
          const timer = this.#world.after(afterMs, () =>
            end(failed({ code: 'TIMEOUT', what: method, afterMs })),
          )
          const request = { host, node, lose: () => end(lost) }
          const end: typeof done = (outcome) => {
            if (!this.#open.delete(request)) return
            timer.cancel()
            command.exchanges.push({ method, params, outcome })
            done(overSocket(outcome, FOLDER, this.#shell.cwd))
          }
          this.#open.add(request)
          // A peer that is stalled or slow reads its socket late.
          const life = host.node === node ? host.peer?.life : undefined
          life?.clock.after(0, () =>
            this.#answer(node, method, overSocket(params, this.#shell.cwd, FOLDER), end),
          )
        }),
    })
  }

  #answer(node: Node, method: string, params: unknown, done: (outcome: Outcome<Answered>) => void): void {
    if (!isMethod(method)) return done(failed({ code: 'UNSUPPORTED', what: method }))
    const checked = checkParams(method, params)
    if (!checked.ok) return done(checked)
    if (OPERATIONS[method].changes) for (const end of this.#awaitingChange) end()
    const asOf = new Date(this.#world.clock().wallMs()).toISOString()
    node.ask(method, checked.value, (outcome) =>
      done(
        outcome.ok ? ok({ value: outcome.value ?? null, asOf }) : failed(spelled(outcome.failure) as Failure),
      ),
    )
  }

  #wait<T>(waiter: { waits: number }, begin: (done: (value: T) => void) => void): Promise<T> {
    waiter.waits++
    return new Promise((resolve) =>
      begin((value) =>
        this.#ended.push(() => {
          waiter.waits--
          resolve(value)
        }),
      ),
    )
  }
}

const overSocket = <T>(value: T, folder: string, as: string): T =>
  JSON.parse(JSON.stringify(value).replaceAll(`"${folder}/`, `"${as}/`)) as T
