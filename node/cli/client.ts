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
  /** As `--peer`: a peer on another machine, after `godwit login`. */
  readonly peer?: string
  /** As `--socket`. */
  readonly socket?: string
  /** In place of the environment of the process, for the variables `GODWIT_*`. */
  readonly env?: Readonly<Record<string, string | undefined>>
}

/** `timeout`: as `--timeout`, such as `30s`. */
type Wait = { readonly timeout?: string }
type Arguments<M extends Method> =
  object extends Given<M> ? [params?: Given<M>, wait?: Wait] : [params: Given<M>, wait?: Wait]

/** Has the fields that `-o json` prints for a failure. */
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

/** A change may need an election, and an answer from another site. */
const ANSWER_TIMEOUT = '60s'
/** A disk may take most of a day over a slow link. */
const JOB_TIMEOUT = '24h'

/** Connects at the first request, and again at the next one after a lost connection. Every method rejects with a ClientError. */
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

  /** Resolves when the job is done, also through a restart of its peer. After a timeout the job goes on. */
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

  /** An open connection keeps the process alive. */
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
