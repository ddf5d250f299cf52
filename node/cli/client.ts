/** `godwit/client` of the npm package: the session of the command line, for programs. It prints nothing, and handles no signal. */
import assert from 'node:assert/strict'
import { homedir } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import type { ErrorEnvelope } from '../endpoints/control/envelope.ts'
import type { Answer, Given, Method } from '../rpc/operations.ts'
import { envelopeOf, usage } from './failures.ts'
import type { Io } from './invocation.ts'
import { follow } from './waits/job.ts'
import { durationOf, Session } from './session.ts'

export type { Answer, Given as Params, Method }
export type Job = Answer<'job.show'>

export type ClientOptions = {
  /** The peer on another machine to connect to, like `--peer`. It requires an earlier `godwit login`. */
  readonly peer?: string
  /** The path of the local peer's socket, like `--socket`. */
  readonly socket?: string
  /** The environment from which the `GODWIT_*` variables are read, instead of `process.env`. */
  readonly env?: Readonly<Record<string, string | undefined>>
}

/** The options of a wait. `timeout` has the format of `--timeout`, such as `30s`. */
type Wait = { readonly timeout?: string }
type Arguments<M extends Method> =
  object extends Given<M> ? [params?: Given<M>, wait?: Wait] : [params: Given<M>, wait?: Wait]

/** The error of a failed request. It has the fields that `-o json` prints for a failure. */
export class ClientError extends Error {
  override readonly name = 'ClientError'
  readonly code: string
  readonly exit: number
  readonly peer: string
  readonly next: string
  readonly details: ErrorEnvelope['details']

  constructor({ code, details, exit, message, next, peer }: ErrorEnvelope) {
    super(message)
    this.code = code
    this.exit = exit
    this.peer = peer
    this.next = next
    this.details = details
  }
}

/** The default timeout of a request. A change may need an election, and an answer from another site. */
const ANSWER_TIMEOUT = '60s'
/** The default timeout of a job. Sending a disk over a slow link may take most of a day. */
const JOB_TIMEOUT = '24h'

/**
 * A client of one peer. It connects at the first request, and reconnects at the next request after a lost connection.
 * Every failure is a ClientError.
 */
export class Client {
  readonly #session: Session

  constructor({
    env = process.env,
    socket,
    peer = socket === undefined ? env['GODWIT_PEER'] : '',
  }: ClientOptions = {}) {
    const io = silentIo({ HOME: homedir(), ...env, GODWIT_PEER: peer })
    this.#session = new Session({ io, words: {}, names: [], values: {}, flags: { socket } }, ANSWER_TIMEOUT)
  }

  ask<M extends Method>(
    method: M,
    ...[params, { timeout = ANSWER_TIMEOUT } = {}]: Arguments<M>
  ): Promise<Answer<M>> {
    return this.#explained(() => this.#session.get(method, params, durationOf('timeout', String(timeout))))
  }

  /** Resolves when the job is done, even if its peer restarts meanwhile. A timeout does not cancel the job. */
  waitForJob(
    id: string,
    {
      onProgress: see = () => {},
      timeout = JOB_TIMEOUT,
    }: Wait & { readonly onProgress?: (job: Job) => void } = {},
  ): Promise<Job> {
    return this.#explained(async () => {
      const ended = await follow(this.#session, id, {
        see,
        isSilent: true,
        timeoutMs: durationOf('timeout', String(timeout)),
      })
      assert('job' in ended, 'only Ctrl-C ends the wait early')
      return ended.job
    })
  }

  /** Closes the connection, which would otherwise keep the process alive. */
  close(): void {
    this.#session.close()
  }

  async #explained<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work()
    } catch (error) {
      throw new ClientError(envelopeOf(error, this.#session.peer))
    }
  }
}

const noInput = (): never => usage('a program cannot be asked for input')

const silentIo = (env: Io['env']): Io => ({
  out: () => {},
  err: () => {},
  readAll: noInput,
  readLine: noInput,
  stdinTty: false,
  stdoutTty: false,
  stderrTty: false,
  columns: 80,
  env,
  cwd: process.cwd(),
  nowMs: Date.now,
  sleep,
  onInterrupt: () => () => {},
  stopped: () => new Promise(() => {}),
})
