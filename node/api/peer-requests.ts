/** Sends requests to other peers, and answers theirs. */
import { decodeAnswer, encodeAnswer, parseJson } from '../../protocols/ask/answers.ts'
import { ASK, ask, HOPS_MAX } from '../../protocols/ask/messages.ts'
import type { Failure } from '../../protocols/errors.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { REQUEST_KEYS_MAX, REQUEST_MS } from '../../protocols/limits.ts'
import { type Done, failed, type Outcome } from '../../protocols/outcome.ts'
import type { Service, Transport } from '../../protocols/transport.ts'
import type { Call } from '../rpc/call.ts'
import { fromOlder, markedIntact } from '../features/older-peers/forwarded-requests.ts'
import { outcomeWithCauses } from '../features/older-peers/received.ts'
import type { Answer, Asked, RequestName } from '../rpc/operations.ts'
import { checkAnswer } from '../rpc/peer-questions.ts'
import type { CallOptions, Rpc } from '../rpc/rpc.ts'
import { checkQuestion, isQuestion, leanQuestion } from '../rpc/request-permissions.ts'

/** Handles a request. `hops` is the number of times that the request has been forwarded. */
export type Handler = (params: never, done: Done<unknown>, hops: number) => void

/**
 * Authorizes another peer's request. If it is allowed, calls `send` with the parameters for the handler. Calls `done`
 * with the part of the answer that the caller may see.
 */
export type Gate = (
  request: Call<unknown> & { readonly from: PeerId },
  send: (params: unknown, done: Done<unknown>) => void,
  done: Done<unknown>,
) => void

type Requester = Pick<Transport, 'request'>

/** The versions before 0.3.0, whose answers this release cannot rely on. */
const OUTDATED = /^0\.[12]\./

export class PeerRequests implements Rpc {
  readonly #transport: Transport
  readonly #patient: Requester
  readonly #handlers: Readonly<Record<string, Handler>>
  readonly #explain: (failure: Failure, isForwarded: boolean) => Failure
  /** A hook that is called for each request to another peer. */
  onSent: (peer: PeerId, method: string, params: unknown) => void = () => {}
  /** Returns the version of godwit that another peer has last reported. */
  versionOf: (peer: PeerId) => string | undefined = () => undefined

  /**
   * `explain` adds what this peer knows about the cause of a failure. `patient` sends the requests that wait beyond
   * their timeout for a peer that is slow but responsive.
   */
  constructor(
    transport: Transport,
    handlers: Readonly<Record<string, Handler>>,
    gate: Gate,
    explain: (failure: Failure, isForwarded: boolean) => Failure,
    patient: Requester = transport,
  ) {
    this.#patient = patient
    this.#explain = explain
    this.#transport = transport
    this.#handlers = handlers
    const service: Service = {
      request: (from, frame, reply) => {
        const { method, params, hops } = ask.decode(frame)
        if (!isQuestion(method)) return reply(failed({ code: 'UNSUPPORTED', what: method }))
        const checked = checkQuestion(method, parseJson(params, 'ask.params', REQUEST_KEYS_MAX))
        const done: Done<unknown> = (outcome) => reply(outcome.ok ? encodeAnswer(outcome.value) : outcome)
        const send: Parameters<Gate>[1] = (passed, answered) =>
          this.answer(method, passed, answered, Math.max(1, hops))
        gate({ from, method, params: checked, hops }, send, done)
      },
    }
    transport.serve(ASK, service)
  }

  /** Runs the request's handler on this peer. */
  answer(method: string, params: unknown, answer: Done<unknown>, hops = 0): void {
    const done: Done<unknown> = (outcome) =>
      answer(outcome.ok ? outcome : failed(this.#explain(outcome.failure, hops > 0)))
    const handler = Object.hasOwn(this.#handlers, method) ? this.#handlers[method] : undefined
    if (handler === undefined) return done(failed({ code: 'UNSUPPORTED', what: method }))
    const handled: Done<unknown> = hops > 0 ? done : (outcome) => done(fromOlder(method, outcome))
    handler(params as never, handled, hops)
  }

  callLocal<M extends RequestName>(method: M, params: Asked<M>, done: Done<Answer<M>>): void {
    this.call(this.#transport.self, method, params, done)
  }

  call<M extends RequestName>(
    peer: PeerId,
    method: M,
    params: Asked<M>,
    done: Done<Answer<M>>,
    { hops = 0, timeoutMs, isPatient = timeoutMs === undefined }: CallOptions = {},
  ): void {
    const isLocal = peer === this.#transport.self
    const answered: Done<unknown> = (outcome) =>
      done((outcome.ok && !isLocal ? checkAnswer(method, outcome.value) : outcome) as Outcome<Answer<M>>)
    this.forward(peer, { method, params, hops }, answered, timeoutMs, isPatient)
  }

  forward(
    peer: PeerId,
    { method, params, hops }: Call,
    done: Done<unknown>,
    timeoutMs = REQUEST_MS,
    isPatient = true,
  ): void {
    if (peer === this.#transport.self) return this.answer(method, params, done, hops)
    const outdated = this.#whyOutdated(peer, method)
    if (outdated !== undefined) return done(failed(outdated))
    const requester = isPatient ? this.#patient : this.#transport
    if (hops >= HOPS_MAX)
      return done(
        failed({
          code: 'STALE',
          what: 'the leader',
          expected: 'one peer',
          found: 'peers that name each other',
        }),
      )
    this.onSent(peer, method, params)
    const short = leanQuestion(method, markedIntact(method, params))
    const frame = ask.encode({ method, params: JSON.stringify(short), hops: hops + 1 })
    requester.request(peer, ASK, frame, timeoutMs, (outcome) =>
      done(outcomeWithCauses(method, outcome.ok ? decodeAnswer(outcome.value) : outcome)),
    )
  }

  /**
   * Refuses a request to a connected peer of a release before 0.3.0. Digests are still requested, because they are how
   * this peer learns of an upgrade at another site.
   */
  #whyOutdated(peer: PeerId, method: string): Failure | undefined {
    const version = this.versionOf(peer) ?? ''
    if (!OUTDATED.test(version)) return undefined
    if (method.startsWith('digests.') || this.#transport.path(peer) === undefined) return undefined
    return { code: 'UNSUPPORTED', what: `${method} on a peer that still runs godwit ${version}` }
  }
}
