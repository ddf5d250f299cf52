/** What an operator sees and types inside a guest. The way in itself is node/drivers/guest-access/. */
import { multiaddrHost } from '../../drivers/guest-access/host-address.ts'
import { type Guest, guestAddresses } from '../../drivers/guest-access/addresses.ts'
import { unreachable } from '../../drivers/guest-access/forward.ts'
import type { Visit } from '../../drivers/guest-access/guest-access.ts'
import { ok } from '../../../protocols/outcome.ts'
import type { CallCb } from '../../rpc/call.ts'
import type { Answer } from '../../rpc/operations.ts'
import type { SiteVm } from '../../state/site.ts'
import { changedKeys } from '../../vm/changed-spec.ts'
import { specOf } from '../../vm/stored-spec.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { atHost, refuse } from '../../toolkit/old/forwarding.ts'
import { nameOfPeer } from '../../toolkit/lookup.ts'

const ANSWER_MS = 10_000

export const GUEST_ACCESS = {
  /** The last lines, or with `after` what the guest has written since. */
  'vm.logs'(context, call) {
    const { after, lines: count } = call.params
    const { guests, logs } = context.ports.guestAccess
    const show = ({ id, epoch }: SiteVm): void =>
      logs.fetch(id, epoch, () =>
        guests.log(id, after ?? '', (outcome) => {
          if (!outcome.ok) return call.done(outcome)
          const { text, ...part } = outcome.value
          if (after !== undefined && after !== '') return call.done(ok({ lines: [], text, ...part }))
          const lines = text.split(/\r?\n/)
          if (after === undefined) {
            if (lines.at(-1) === '') lines.pop()
            return call.done(ok({ lines: lines.slice(-count) }))
          }
          // An unfinished line, which may be a question to the user, does not count.
          call.done(ok({ lines: [], text: lines.slice(-count - 1).join('\n'), ...part }))
        }),
      )
    atHost(context, call, show, ANSWER_MS)
  },

  'vm.console'(context, call) {
    const { take: takes, watch } = call.params
    admit(context, call, { kind: 'console', takes, mayType: !watch })
  },

  'vm.exec'(context, call) {
    const [path = '', ...args] = call.params.command
    admit(context, call, { kind: 'exec', path, args })
  },

  'vm.forward'(context, call) {
    const { by, port } = call.params
    const here = (vm: SiteVm): void => {
      if (vm.wanted === 'stopped') refuse(unreachable(vm, port, 'off'))
      const { id, name, spec } = guestOf(context, vm)
      call.done(ok({ ...ticketFor(context, { id, name }, by, { kind: 'forward', spec, port }), id }))
    }
    atHost(context, call, here, ANSWER_MS)
  },

  'vm.addresses'(context, call) {
    const { config, ports } = context
    const here = (vm: SiteVm): void => {
      const host = multiaddrHost(ports.transport.addresses()) ?? config.identity.peerName
      guestAddresses(ports.guestAccess.guests, guestOf(context, vm), host, (found) =>
        call.done(ok({ ...found, atNextStart: atNextStart(context, vm) })),
      )
    }
    atHost(context, call, here, ANSWER_MS)
  },

  'vm.screen': (context, call) => admit(context, call, { kind: 'screen' }),

  /** The answer is the channel itself: the control socket joins it to the command that asked. */
  'guest.connect': ({ ports }, { params, done }) =>
    ports.guestAccess.connect(params.peer, params.ticket, done),
} satisfies HandlersCb

type Purpose = Visit extends infer V ? (V extends Visit ? Omit<V, 'vm' | 'by' | 'nameOf'> : never) : never

/** At the guest's host: a ticket for the channel that follows. */
function admit(context: Context, call: CallCb<{ name: string; by: string }>, purpose: Purpose): void {
  const here = ({ id, name }: SiteVm): void =>
    call.done(ok(ticketFor(context, { id, name }, call.params.by, purpose)))
  atHost(context, call, here, ANSWER_MS)
}

export function ticketFor(
  context: Context,
  vm: Visit['vm'],
  by: string,
  purpose: Purpose,
): Answer<'vm.exec'> {
  const { config, ports } = context
  const { peer, peerName, siteName } = config.identity
  const nameOf = (id: string): string => {
    const { peers, sites } = context.agreement.mesh.state
    return `${sites[peers[id]?.site ?? '']?.name ?? siteName}/${nameOfPeer(context, id)}`
  }
  return {
    peer,
    host: peerName,
    vm: vm.name,
    ticket: ports.guestAccess.admit({ ...purpose, vm, by, nameOf }),
  }
}

/** The guest as it runs: a card or a forward that waits for the next start leads nowhere. */
export function guestOf({ vms }: Pick<Context, 'vms'>, { id, name, spec }: SiteVm): Guest {
  return { id, name, spec: specOf({ spec: vms.startedSpec(id) ?? spec }) }
}

/** Keys of the spec that were changed since the guest was started. */
function atNextStart({ vms }: Context, vm: SiteVm): string[] {
  const spec = vms.startedSpec(vm.id)
  return spec === undefined ? [] : changedKeys(specOf({ spec }), specOf(vm)).atNextStart
}
