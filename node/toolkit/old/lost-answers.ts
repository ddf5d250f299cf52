/**
 * What a command says when the peer to which it was passed on does not answer: that nothing was changed, or that it may have been
 * carried out, and how to find out. A command that the site's log can record without the VM's host is passed to another peer instead.
 */
import { type Failure, GodwitError } from '../../../protocols/errors.ts'
import { type Done, failed, type Outcome } from '../../../protocols/outcome.ts'
import { answering, type CallCb } from '../../rpc/call.ts'
import type { Operation } from '../../rpc/operations.ts'
import type { Context } from '../context.ts'
import { atLeader } from './forwarding.ts'
import { findVm } from '../lookup.ts'

/** The peer that is gone may have led its site. An election takes less. */
const ELECTION_MS = 5_000
/** A connection that is refused fails sooner. One that fails later may have carried the request. */
const REFUSED_MS = 500

/** Runs an operation, and adds to its failure what is known of its effect. */
export function withEffect<C extends CallCb>(
  context: Context,
  row: Operation,
  call: C,
  run: (call: C) => void,
): void {
  if (row.shownBy === undefined) return run(call)
  const { agreement, ports } = context
  const { name } = call.params as { name: string }
  const found = call.method.startsWith('vm.') ? findVm(context, name) : undefined
  const vm = found?.ok === true ? found.value : undefined
  const check = row.shownBy.endsWith('=')
    ? `${row.shownBy}${vm?.name ?? name}`
    : `${row.shownBy} ${vm === undefined ? name : `${vm.site}/${vm.name}`}`
  const connected = new Set(context.observation.liveness.reached(Infinity))
  const startedMs = ports.clock.nowMs()
  const attempt = (done: Done<unknown>): void => answering(done, () => run({ ...call, done }))
  const answered = (outcome: Outcome<unknown>, isAtOnce = false): void => {
    const failure = outcome.ok ? undefined : outcome.failure
    if (failure?.code === 'TIMEOUT' && failure.what === 'the request')
      return call.done(failed({ ...failure, next: `${check}: the command may have been carried out` }))
    // With an effect it comes from a peer that is nearer to the silent one.
    if (failure?.code !== 'PEER_UNREACHABLE' || failure.effect !== undefined) return call.done(outcome)
    const { afterMs, peer } = failure
    const wasDialled = agreement.mesh.state.peers[peer] !== undefined && !connected.has(peer)
    const isUnsent = isAtOnce || (wasDialled && (afterMs > 0 || ports.clock.nowMs() - startedMs < REFUSED_MS))
    if (isUnsent) return call.done(failed({ ...failure, effect: 'none' }))
    const unknown = failed({ ...failure, effect: 'unknown', check })
    if (row.isRepeatable !== true) return call.done(unknown)
    ports.clock.after(ELECTION_MS, () =>
      attempt((again) => call.done(again.ok || again.failure.code === 'DEFERRED' ? again : unknown)),
    )
  }
  try {
    run({ ...call, done: answered })
  } catch (error) {
    if (!(error instanceof GodwitError) || error.failure.code !== 'PEER_UNREACHABLE') throw error
    answered(failed(error.failure), true)
  }
}

/** `atLeader` for a command that the leader commits: one that falls silent may have done so. */
export function committedAtLeader(context: Context, call: CallCb, here: () => void): void {
  const { agreement, ports } = context
  const isSent = ports.transport.connected().includes(agreement.site.leader)
  const unknown: Failure = {
    code: 'OUTCOME_UNKNOWN',
    group: agreement.siteGroup,
    why: 'its leader did not answer',
  }
  const done: Done<unknown> = (outcome) => {
    const code = outcome.ok ? undefined : outcome.failure.code
    const isUnanswered =
      !outcome.ok && outcome.failure.code === 'TIMEOUT' && outcome.failure.what === 'the request'
    call.done(isSent && (code === 'NO_LEADER' || isUnanswered) ? failed(unknown) : outcome)
  }
  atLeader(context, { ...call, done }, here)
}
