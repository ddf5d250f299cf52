/** Port: what the control socket and the status endpoint need from the peer. */
import type { Done } from '../../../protocols/outcome.ts'
import type { CompletionNames } from '../../api/completion-names.ts'
import type { HostShutdown } from '../../reconcile/power.ts'
import type { Method, Params } from '../../rpc/operations.ts'
import type { EventView } from '../../rpc/views.ts'
import type { Operators } from '../../api/operators.ts'
import type { Access } from '../../features/mesh/viewer-tokens.ts'

/**
 * Calls `follower` with each event that matches, and with where to continue after it: first those after `query.after`, then as this peer
 * learns of them. The returned function ends that. So does a failure, which calls `onFailure`.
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
  /** What is wrong with the endpoint, for `godwit status`; empty: nothing. */
  httpProblem(text: string): void
  /** Why the peer does not become ready without help. */
  unready?(): string | undefined
  /** Resolves with the reason when the peer decides to stop. */
  readonly gone?: Promise<string>
  /** The code for streams of events is loaded for the first one. */
  loadFollow(): Promise<Follow>
  /** In the text format of Prometheus. `ofMesh`: with the hosts and VMs of all peers. */
  metrics(done: Done<string>, ofMesh?: boolean): void
  /** The host goes down. Calls `done` with the names of the guests that still run when the time is over. */
  shutDownGuests(limits: HostShutdown, done: (running: readonly string[]) => void): void
  /** Calls `done` once the peer does nothing more. Guests keep running. */
  stop(done: () => void): void
}
