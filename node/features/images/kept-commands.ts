/**
 * Handles `image kept`: lists the disks that have stayed on this peer after their VM left (kept-copies.ts), and deletes
 * the kept copy that an operator names.
 */
import { must, type Outcome, refuse, refuseIf } from '../../../protocols/outcome.ts'
import type { Routine } from '../../base/routine.ts'
import type { KeptView } from '../../rpc/views.ts'
import { ask } from '../../toolkit/ask.ts'
import {
  findAwakePeer,
  findVm,
  homeNameOf,
  namesOfVm,
  PREFIX_MIN,
  splitName,
  theOne,
} from '../../toolkit/lookup.ts'
import type { Context, Handlers } from './context.ts'
import { whyNotExact, whyNotWhole } from '../../rpc/exact-names.ts'
import type { Failure } from '../../../protocols/errors.ts'

export const KEPT_COPIES = {
  *'image.kept.delete'(context, { params: { name, peer, ...terms } }) {
    if (peer !== undefined) {
      const { id } = findAwakePeer(context, peer, 'the deletion')
      return yield* ask(context, id, 'kept.delete', { vm: name, ...terms })
    }
    const kept = yield* listKept(context)
    const copy = must(findCopy(context, kept, name))
    refuseIf(whyNotNamed(context, name, copy))
    return yield* deleteKept(context, copy, terms)
  },

  /**
   * Deletes a kept copy (the disks that stayed here after their VM left) for an operator at another peer. Only the VM's
   * own site may ask, because that site has the VM itself.
   */
  *'kept.delete'(context, { params: { vm, ...terms } }) {
    const kept = yield* listKept(context)
    const view = kept.find((each) => each.vm === vm)
    if (view === undefined) refuse({ code: 'NOT_FOUND', what: 'kept copy', name: vm })
    return yield* deleteKept(context, view, terms)
  },

  'image.kept': listKept,
} satisfies Handlers

type DeletionOptions = { readonly dryRun: boolean; readonly force: boolean }

function* listKept(context: Context): Routine<KeptView[]> {
  const kept = yield* context.retention.keptCopies.list()
  return kept.map((each) => withVmName(context, each))
}

function* deleteKept(
  { ports, retention }: Context,
  view: KeptView,
  terms: DeletionOptions,
): Routine<KeptView> {
  const copy = ports.drivers.disks.keptCopies().find((each) => each.name === view.name)
  // Another command may have deleted the copy since it was listed.
  if (copy === undefined) refuse({ code: 'NOT_FOUND', what: 'kept copy', name: view.name })
  yield* retention.keptCopies.delete(copy, terms)
  return view
}

function withVmName({ agreement }: Context, copy: KeptView): KeptView {
  const vmName = (agreement.site.state.vms[copy.vm] ?? agreement.mesh.state.moves[copy.vm])?.name
  return { ...copy, ...(vmName !== undefined && { vmName }) }
}

/**
 * Finds a kept copy (disks that stayed here after their VM left) by its name, by the name of its VM, or by a prefix of
 * the copy's or the VM's id.
 */
function findCopy(context: Context, copies: readonly KeptView[], typed: string): Outcome<KeptView> {
  const { name: bare, site } = splitName(typed)
  const found = findVm(context, typed)
  const isOfVm = ({ vm, vmName }: KeptView): boolean =>
    found.ok && found.value.name === bare
      ? vm === found.value.id
      : vmName === bare && (site === undefined || site === homeNameOf(context, vm))
  const tries = [
    copies.filter(({ name }) => name === typed),
    copies.filter(isOfVm),
    typed.length >= PREFIX_MIN ? copies.filter(({ name }) => name.startsWith(typed)) : [],
  ]
  return theOne('kept copy', typed, tries, ({ name }) => name)
}

/** Refuses a copy that was found by a part of its name, or by the bare name of another site's VM. */
function whyNotNamed(
  context: Context,
  typed: string,
  { name, vm, vmName = '' }: KeptView,
): Failure | undefined {
  if (typed === name || typed === vm) return undefined
  const owner = namesOfVm(context, { id: vm, name: vmName })
  if (typed !== owner.name && name.startsWith(typed))
    return whyNotWhole('kept copy', typed, { id: name, name: '' })
  return whyNotExact('vm', typed, owner, context.config.identity.siteName)
}
