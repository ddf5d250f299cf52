/** Defines the port through which the control socket and the status endpoint use the peer. */
import type { Done } from '../../../protocols/outcome.ts'
import type { CompletionNames } from '../../api/completion-names.ts'
import type { HostShutdown } from '../../reconcile/power.ts'
import type { Method, Params } from '../../rpc/operations.ts'
import type { EventView } from '../../rpc/views.ts'
import type { Operators } from '../../api/operators.ts'
import type { Access } from '../../features/mesh/viewer-tokens.ts'

/**
 * Calls `follower` with each matching event, and with the position from which to resume after that event. Stored events
 * after `query.after` come first, then new events as this peer learns of them. The returned function ends the
 * subscription. A failure also ends it, and calls `onFailure`.
 * @throws GodwitError for a peer, site or VM that is not known.
 */
type Follow = (
  query: Params<'events'>,
  follower: (event: EventView, position: string) => void,
  onFailure?: () => void,
) => () => void

export type Peer = {
  /** Answers an operation of OPERATIONS; `params` match its schema. */
  ask(method: Method, params: unknown, done: Done<unknown>): void
  ready(): boolean
  names(done: Done<CompletionNames>): void
  /** Whether the status endpoint answers a request that brings this token. */
  access(token: string | undefined): Access
  readonly operators: Operators
  /** Reports a problem of the status endpoint for `godwit status`. An empty text clears the problem. */
  httpProblem(text: string): void
  /** Returns the reason, if any, why the peer cannot become ready without an operator's help. */
  unready?(): string | undefined
  /** Resolves with the reason when the peer decides to stop. */
  readonly gone?: Promise<string>
  /** Loads the code for event streams, which is not needed before the first stream. */
  loadFollow(): Promise<Follow>
  /** Returns the metrics in the text format of Prometheus. With `ofMesh` they include the hosts and VMs of all peers. */
  metrics(done: Done<string>, ofMesh?: boolean): void
  /**
   * Shuts the guests down because the host is going down. Calls `done` with the names of the guests that still run
   * after the time limit.
   */
  shutDownGuests(limits: HostShutdown, done: (running: readonly string[]) => void): void
  /** Stops the peer, and calls `done` once it is idle. Guests keep running. */
  stop(done: () => void): void
}
