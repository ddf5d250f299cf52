/**
 * Finds a VM again when a command has missed it, because this peer's copies are a moment behind the operator's last command.
 *
 *   the VM was                          the command meets               it goes again to
 *   moving from this site to another    its mark, no VM, or no guest    its new site, if the mesh's log has the take by now
 *   created or renamed at another site  no VM                           the site that knows the name; one peer of each is asked
 *
 * Invariant: a peer repeats a command once at most, and only where the first try has not reached the VM.
 */
import { describeFailure, type Failure } from '../../protocols/errors.ts'
import { type Done, failed } from '../../protocols/outcome.ts'
import { until } from '../base/tasks.ts'
import { answering, type Call, type FoundVm } from '../rpc/call.ts'
import type { Context } from '../toolkit/context.ts'
import { withHintSites } from '../toolkit/hints.ts'
import { findVm, takenVms } from '../toolkit/lookup.ts'
import { withCurrent } from '../features/mesh/raft-handlers.ts'
import { resolveVm, SEARCH_MS, searchVm } from '../toolkit/resolver.ts'

type Named = Call<{ readonly name: string }>

/** Runs an operation on the VM that `call` names. */
export function followVm<C extends Named>(context: Context, call: C, run: (call: C) => void): void {
  // A VM that is arriving, or has only its points left, is known to the operation alone.
  if (!findVm(context, call.params.name).ok) return attempt(context, call, undefined, run)
  resolveVm(context, call.params.name, (resolution) => {
    if (resolution.kind !== 'found') return call.done(failed(resolution.failure))
    const { vm } = resolution
    const done: Done<unknown> = (outcome) =>
      call.done(call.hops > 0 ? outcome : withHintSites(context, outcome, vm))
    attempt(context, { ...call, done }, vm, run)
  })
}

function attempt<C extends Named>(
  context: Context,
  call: C,
  before: FoundVm | undefined,
  run: (call: C) => void,
): void {
  const { peer, site } = context.config.identity
  const isHere = before?.siteId === site
  const { host, move } = (isHere && context.agreement.site.state.vms[before.id]) || {}
  const hasMissed = (failure: Failure): boolean =>
    move !== undefined &&
    move.to !== site &&
    (isMissing(failure) ||
      (failure.code === 'BUSY' && describeFailure(failure).includes(move.m)) ||
      (failure.code === 'ILLEGAL_STATE' && host === peer))
  const answered: Done<unknown> = (outcome) => {
    const again = (found: FoundVm | undefined): void => {
      const isNew = found !== undefined && (found.id !== before?.id || found.siteId !== before.siteId)
      if (isNew) answering(call.done, () => run({ ...call, found }))
      else call.done(outcome)
    }
    if (outcome.ok) return call.done(outcome)
    const { failure } = outcome
    if (isHere && hasMissed(failure)) return findTaken(context, before, again)
    if (!isMissing(failure) || isHere || call.hops > 0) return call.done(outcome)
    searchVm(context, call.params.name, (resolution) => {
      if (resolution.kind === 'found') again(resolution.vm)
      // What is missing may be another VM, such as a dependency of one that has just been created here.
      else if (before === undefined && findVm(context, call.params.name).ok) call.done(outcome)
      else call.done(failed(resolution.failure))
    })
  }
  answering(answered, () => run({ ...call, done: answered }))
}

const isMissing = (failure: Failure): boolean => failure.code === 'NOT_FOUND' && failure.what === 'vm'

function findTaken(context: Context, { id }: FoundVm, done: (vm: FoundVm | undefined) => void): void {
  const taken = (): FoundVm | undefined => takenVms(context).find((vm) => vm.id === id)
  let isCurrent = false
  withCurrent(context, ['mesh'], () => (isCurrent = true))
  const answer = (): void => done(taken())
  until(context.ports.clock, SEARCH_MS, () => taken() ?? isCurrent, answer)
}
