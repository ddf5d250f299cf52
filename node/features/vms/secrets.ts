/** The sealed secrets in a VM's user data: `vm seal`, and whether the destination of a move can open them. */
import { FLEETS } from '../../../protocols/features.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import type { CallOfCb } from '../../rpc/operations.ts'
import { projectOf } from '../../state/projects.ts'
import type { SiteVm } from '../../state/site.ts'
import { audienceOf, whyTooLong } from '../../vm/envelope.ts'
import { splitSealed, withSealed } from '../../vm/sealed-user-data.ts'
import { fillSecrets } from '../../vm/secret-filling.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { atHost, refuse } from '../../toolkit/old/forwarding.ts'
import { waitingFor } from '../../toolkit/old/bridge.ts'

export const VM_SECRETS = {
  'vm.seal'(context, call) {
    const { agreement, moves, ports } = context
    atHost(context, call, (vm) => {
      const off = agreement.site.lacks(FLEETS)
      if (off !== undefined) refuse(off)
      // Its destination may have fetched the user data already.
      const m = moves.activeMove(vm.id)
      if (m !== undefined) refuse({ code: 'BUSY', vm: vm.name, by: `move ${m}` })
      ports.userData.get(vm.id, (read) =>
        read.ok ? addEnvelope(context, vm, read.value, call) : call.done(read),
      )
    })
  },

  'secrets.share': ({ secrets }, { params, done }) =>
    secrets.share(params.envelope, params.host, (envelope) => done(ok({ envelope }))),

  'secrets.check'({ agreement, secrets }, { params, done }) {
    const off = agreement.site.lacks(FLEETS)
    if (off !== undefined) refuse(off)
    secrets.open(params, [params.envelope], (opened) => done(opened.ok ? ok({}) : opened))
  },
} satisfies HandlersCb

function addEnvelope(
  { ports, vms }: Context,
  { id, name }: SiteVm,
  stored: string | undefined,
  { params, done }: CallOfCb<'vm.seal'>,
): void {
  if (stored === undefined) return done(failed({ code: 'NOT_FOUND', what: 'user data of vm', name }))
  const { envelopes, text } = splitSealed(stored)
  const { site } = audienceOf(params.envelope)
  const kept = [...envelopes.filter((each) => audienceOf(each).site !== site), params.envelope]
  const next = kept.reduce(withSealed, text)
  const filled = fillSecrets(text, new Map(params.secrets.map((each) => [each, ''])))
  const why = 'why' in filled ? filled.why : whyTooLong(next)
  if (why !== undefined) return done(failed({ code: 'USAGE', why }))
  const answer = ok({ name, sites: kept.map((each) => audienceOf(each).site).toSorted() })
  if (params.dryRun) return done(answer)
  ports.userData.put(id, next, (written) => {
    if (!written.ok) return done(written)
    vms.resetFailures(id)
    done(answer)
  })
}

/** On the VM's host, before a move changes anything. */
export function checkSecretsAtCb(
  { agreement, ports, rpc }: Context,
  vm: SiteVm,
  to: { readonly site: string; readonly host?: PeerId | undefined },
  done: Done<unknown>,
): void {
  const { id, name } = vm
  ports.userData.get(id, (read) => {
    if (!read.ok) return done(read)
    const { envelopes } = splitSealed(read.value ?? '')
    if (envelopes.length === 0) return done(ok(undefined))
    const site = agreement.mesh.state.sites[to.site]?.name ?? to.site
    const envelope = envelopes.find((each) => audienceOf(each).site === site)
    if (envelope === undefined) return done(failed({ code: 'SEALED', vm: name, site, why: 'site' }))
    if (to.host === undefined)
      return done(failed({ code: 'UNSUPPORTED', what: 'a VM with secrets at an older peer' }))
    rpc.call(to.host, 'secrets.check', { vm: id, name, project: projectOf(vm), envelope }, done)
  })
}

export const checkSecretsAt = waitingFor(checkSecretsAtCb)
