/** `image kept`: lists the kept copies of this peer (kept-copies.ts), and deletes one that an operator names. */
import { type Done, failed, must, ok, type Outcome } from '../../../protocols/outcome.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { findAwakePeer, findVm, homeNameOf, PREFIX_MIN, splitName, theOne } from '../../toolkit/lookup.ts'
import type { KeptView } from '../../rpc/views.ts'

export const KEPT_COPIES = {
  'image.kept.delete'(context, { params, done }) {
    const { name, peer, ...terms } = params
    if (peer === undefined)
      return deleteOwn(context, (copies) => findCopy(context, copies, name), terms, done)
    const { id } = must(findAwakePeer(context, peer, 'the deletion'))
    context.rpc.call(id, 'kept.delete', { vm: name, ...terms }, done)
  },

  /** For an operator at another peer. Only the VM's own site may ask: it has the VM, of which this is a copy. */
  'kept.delete'(context, { params, done }) {
    const { vm, ...terms } = params
    const find = (copies: readonly KeptView[]): Outcome<KeptView> => {
      const copy = copies.find((each) => each.vm === vm)
      return copy === undefined ? failed({ code: 'NOT_FOUND', what: 'kept copy', name: vm }) : ok(copy)
    }
    deleteOwn(context, find, terms, done)
  },

  'image.kept': (context, { done }) => listKept(context, done),
} satisfies HandlersCb

type Terms = { readonly dryRun: boolean; readonly force: boolean }

function listKept(context: Context, done: Done<KeptView[]>): void {
  context.retention.keptCopies.list((outcome) =>
    done(outcome.ok ? ok(outcome.value.map((each) => withVmName(context, each))) : outcome),
  )
}

function deleteOwn(
  context: Context,
  find: (copies: readonly KeptView[]) => Outcome<KeptView>,
  terms: Terms,
  done: Done<KeptView>,
): void {
  listKept(context, (kept) => {
    const found = kept.ok ? find(kept.value) : kept
    if (!found.ok) return done(found)
    const view = found.value
    const copy = context.ports.drivers.disks.keptCopies().find((each) => each.name === view.name)
    // Another command has deleted it since.
    if (copy === undefined) return done(failed({ code: 'NOT_FOUND', what: 'kept copy', name: view.name }))
    context.retention.keptCopies.delete(copy, terms, (outcome) => done(outcome.ok ? ok(view) : outcome))
  })
}

function withVmName({ agreement }: Context, copy: KeptView): KeptView {
  const vmName = (agreement.site.state.vms[copy.vm] ?? agreement.mesh.state.moves[copy.vm])?.name
  return { ...copy, ...(vmName !== undefined && { vmName }) }
}

/** By its name, the name of its VM, or the first characters of either's id. */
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
