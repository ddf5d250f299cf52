/**
 * Decides what a command reports when the peer to which it was forwarded does not answer: that nothing was changed, or
 * that it may have been carried out, and how to find out. A command that the site's log can record without the VM's
 * host is passed to another peer instead.
 */
import { must, refuse } from '../../protocols/outcome.ts'
import { attempt, type Routine, sleep, spawn } from '../base/routine.ts'
import type { Call } from '../rpc/call.ts'
import type { Operation } from '../rpc/operations.ts'
import { findVm } from '../toolkit/lookup.ts'
import type { Context } from '../features/context.ts'

/**
 * The wait before a retry. The unreachable peer may have been its site's leader, and an election takes less time than
 * this.
 */
const ELECTION_MS = 5_000
/** A refused connection fails within this time. A connection that fails later may have delivered the request. */
const REFUSED_MS = 500

/** Runs an operation, and adds to its failure whether nothing was changed or the operation may have been carried out. */
export function* withEffect(
  context: Context,
  row: Operation,
  call: Call,
  run: () => Routine<unknown>,
): Routine<unknown> {
  if (row.shownBy === undefined) return yield* run()
  const { agreement, ports } = context
  const { name } = call.params as { name: string }
  const found = call.method.startsWith('vm.') ? findVm(context, name) : undefined
  const vm = found?.ok === true ? found.value : undefined
  const check = row.shownBy.endsWith('=')
    ? `${row.shownBy}${vm?.name ?? name}`
    : `${row.shownBy} ${vm === undefined ? name : `${vm.site}/${vm.name}`}`
  const connected = new Set(context.observation.liveness.reached(Infinity))
  const startedMs = ports.clock.nowMs()
  const first = yield* spawn(run())
  const isAtOnce = first.outcome !== undefined
  const outcome = yield* attempt(first.join())
  if (outcome.ok) return outcome.value
  const { failure } = outcome
  if (failure.code === 'TIMEOUT' && failure.what === 'the request')
    refuse({ ...failure, next: `${check}: the command may have been carried out` })
  if (failure.code === 'OUTCOME_UNKNOWN') refuse({ ...failure, check })
  // A failure that already says whether the operation may have been carried out is passed on, because it comes from a
  // peer that is closer to the unreachable peer.
  if (failure.code !== 'PEER_UNREACHABLE' || failure.effect !== undefined) refuse(failure)
  const { afterMs, peer } = failure
  const wasDialled = agreement.mesh.state.peers[peer] !== undefined && !connected.has(peer)
  const isUnsent = isAtOnce || (wasDialled && (afterMs > 0 || ports.clock.nowMs() - startedMs < REFUSED_MS))
  if (isUnsent) refuse({ ...failure, effect: 'none' })
  if (row.isRepeatable === true) {
    yield* sleep(ELECTION_MS)
    const again = yield* attempt(run())
    if (again.ok || again.failure.code === 'DEFERRED') return must(again)
  }
  refuse({ ...failure, effect: 'unknown', check })
}
