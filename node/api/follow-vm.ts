/**
 * Finds a VM again when a command has missed it, because this peer's copies of the state are a moment behind the
 * operator's last command.
 *
 *   the VM was                          the command meets               it goes again to
 *   moving from this site to another    its mark, no VM, or no guest    its new site, if the mesh's log has the take by now
 *   created or renamed at another site  no VM                           the site that knows the name; one peer of each is asked
 *
 * A digest may be minutes old, and a name may have passed to another VM since. So a name that was found in a digest is
 * first confirmed by its site.
 *
 * Invariant: a peer repeats a command once at most, and only where the first try has not reached the VM.
 */
import { describeFailure, type Failure } from '../../protocols/errors.ts'
import { must, refuse } from '../../protocols/outcome.ts'
import { attempt, poll, type Routine, spawn, within } from '../base/routine.ts'
import type { Call, FoundVm } from '../rpc/call.ts'
import { exactKindOf } from '../rpc/exact-names.ts'
import type { Answer } from '../rpc/operations.ts'
import { askSite } from '../toolkit/ask-site.ts'
import { withParams } from '../toolkit/forwarding.ts'
import { withHintSites } from '../toolkit/hints.ts'
import { catchUp } from '../toolkit/logs.ts'
import { connectedOf, findVm, splitName, takenVms } from '../toolkit/lookup.ts'
import { requireVm, SEARCH_MS, searchVm } from '../toolkit/resolver.ts'
import type { Context } from '../features/context.ts'

type Named = Call<{ readonly name: string }>
type Run<C> = (call: C) => Routine<unknown>

/** Runs an operation on the VM that `call` names. */
export function* followVm<C extends Named>(context: Context, call: C, run: Run<C>): Routine<unknown> {
  // The operation runs even if the VM is not found here, because only the operation can find a VM that is arriving or
  // has only recovery points left.
  if (!findVm(context, call.params.name).ok) return yield* runOrRepeat(context, call, undefined, run)
  const known = yield* requireVm(context, call.params.name)
  const vm = yield* presentOwner(context, call, known)
  const meant =
    vm.id === known.id ? call : { ...withParams<Named['params']>(call, { name: vm.id }), found: vm }
  const outcome = yield* attempt(runOrRepeat(context, meant as C, vm, run))
  return must(call.hops > 0 ? outcome : withHintSites(context, outcome, vm))
}

/**
 * Returns the VM that has the typed name now. If its site does not answer, a request that may destroy something is
 * refused, and any other request takes the VM that this peer knows.
 */
function* presentOwner(context: Context, { method, params }: Named, known: FoundVm): Routine<FoundVm> {
  const { name, site, siteId } = known
  const isToConfirm = siteId !== context.config.identity.site && splitName(params.name).name === name
  if (!isToConfirm || connectedOf(context, siteId).length === 0) return known
  const isExact = exactKindOf(method, params) !== undefined
  function* askFor(word: string): Routine<Answer<'vm.find'> | undefined> {
    const asking = () => askSite(context, { id: siteId, name: site }, 'vm.find', { name: word })
    if (isExact) return yield* asking()
    const outcome = yield* within(SEARCH_MS, attempt(asking()))
    return outcome?.ok === true ? outcome.value : undefined
  }
  const byName = yield* askFor(name)
  if (byName === undefined) return known
  if (byName.vm?.name === name) return { ...known, id: byName.vm.id, host: byName.vm.host }
  // A VM that the site lacks is arriving, has left or is deleted. The operation finds out which.
  if ((yield* askFor(known.id))?.vm === undefined) return known
  const resolution = yield* searchVm(context, params.name)
  return resolution.kind === 'found' ? resolution.vm : refuse(resolution.failure)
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
