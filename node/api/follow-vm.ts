/**
 * Finds a VM again when a command has missed it, because this peer's copies of the state are a moment behind the
 * operator's last command.
 *
 *   the VM was                          the command meets               it goes again to
 *   moving from this site to another    its mark, no VM, or no guest    its new site, if the mesh's log has the take by now
 *   created or renamed at another site  no VM                           the site that knows the name; one peer of each is asked
 *
 * Invariant: a peer repeats a command once at most, and only where the first try has not reached the VM.
 */
import { describeFailure, type Failure } from '../../protocols/errors.ts'
import { must, refuse } from '../../protocols/outcome.ts'
import { attempt, poll, type Routine, spawn } from '../base/routine.ts'
import type { Call, FoundVm } from '../rpc/call.ts'
import { withHintSites } from '../toolkit/hints.ts'
import { catchUp } from '../toolkit/logs.ts'
import { findVm, takenVms } from '../toolkit/lookup.ts'
import { requireVm, SEARCH_MS, searchVm } from '../toolkit/resolver.ts'
import type { Context } from '../features/context.ts'

type Named = Call<{ readonly name: string }>
type Run<C> = (call: C) => Routine<unknown>

/** Runs an operation on the VM that `call` names. */
export function* followVm<C extends Named>(context: Context, call: C, run: Run<C>): Routine<unknown> {
  // The operation runs even if the VM is not found here, because only the operation can find a VM that is arriving or
  // has only recovery points left.
  if (!findVm(context, call.params.name).ok) return yield* runOrRepeat(context, call, undefined, run)
  const vm = yield* requireVm(context, call.params.name)
  const outcome = yield* attempt(runOrRepeat(context, call, vm, run))
  return must(call.hops > 0 ? outcome : withHintSites(context, outcome, vm))
}

function* runOrRepeat<C extends Named>(
  context: Context,
  call: C,
  before: FoundVm | undefined,
  run: Run<C>,
): Routine<unknown> {
  const { peer, site } = context.config.identity
  const isHere = before?.siteId === site
  const { host, move } = (isHere && context.agreement.site.state.vms[before.id]) || {}
  const hasMissed = (failure: Failure): boolean =>
    move !== undefined &&
    move.to !== site &&
    (isMissing(failure) ||
      (failure.code === 'BUSY' && describeFailure(failure).includes(move.m)) ||
      (failure.code === 'ILLEGAL_STATE' && host === peer))
  const outcome = yield* attempt(run(call))
  if (outcome.ok) return outcome.value
  const { failure } = outcome
  let found: FoundVm | undefined
  if (isHere && hasMissed(failure)) found = yield* findTaken(context, before)
  else if (isMissing(failure) && !isHere && call.hops === 0) {
    const resolution = yield* searchVm(context, call.params.name)
    if (resolution.kind === 'found') found = resolution.vm
    // If the named VM has appeared on this peer meanwhile, the original failure is kept. It is then about another VM,
    // such as a dependency of the new VM.
    else if (before !== undefined || !findVm(context, call.params.name).ok) refuse(resolution.failure)
  }
  if (found === undefined || (found.id === before?.id && found.siteId === before.siteId)) refuse(failure)
  return yield* run({ ...call, found })
}

const isMissing = (failure: Failure): boolean => failure.code === 'NOT_FOUND' && failure.what === 'vm'

function* findTaken(context: Context, { id }: FoundVm): Routine<FoundVm | undefined> {
  const taken = (): FoundVm | undefined => takenVms(context).find((vm) => vm.id === id)
  const reading = yield* spawn(catchUp(context, 'mesh'))
  yield* poll(SEARCH_MS, () => taken() ?? reading.outcome)
  return taken()
}
