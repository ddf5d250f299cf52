/**
 * Handles an operator's access to a guest: its logs, console, screen, commands, files and ports. The channels to the
 * guest are in node/drivers/guest-access/.
 */
import { refuse } from '../../../protocols/outcome.ts'
import { attempt, suspend, waitFor } from '../../base/routine.ts'
import { type Guest, guestAddresses, type GuestAddresses } from '../../drivers/guest-access/addresses.ts'
import { unreachable } from '../../drivers/guest-access/forward.ts'
import type { Visit } from '../../drivers/guest-access/guest-access.ts'
import { multiaddrHost } from '../../drivers/guest-access/host-address.ts'
import type { LogPart } from '../../drivers/guest-port.ts'
import type { Call } from '../../rpc/call.ts'
import type { Answer } from '../../rpc/operations.ts'
import type { SiteVm } from '../../state/site.ts'
import { atHost } from '../../toolkit/forwarding.ts'
import { nameOfPeer } from '../../toolkit/lookup.ts'
import { changedKeys } from '../../vm/spec/changed-spec.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import type { Context, Handlers } from './context.ts'
import { shellOf } from '../../vm/check-text.ts'
import { membersOf } from '../../vm/containers/container-members.ts'
import { sharesKernel } from '../../vm/runtimes.ts'
import type { Life } from '../../vm/boot-trial.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { EMULATED_BOOT_MS, GUEST_BOOT_MS } from '../../../protocols/limits.ts'
import { defaultUserIn } from '../../vm/user-data/cloud-defaults.ts'
import { storedUserData } from './user-data.ts'

const ANSWER_MS = 10_000

export const GUEST_ACCESS = {
  /** Returns the last lines of a guest's log, or with `after` the text that the guest has written since that position. */
  *'vm.logs'(context, call) {
    const { after, lines: count } = call.params
    const { guests, logs } = context.ports.guestAccess
    const { id, epoch } = yield* atHost(context, call, ANSWER_MS)
    yield* suspend((resume) => logs.fetch(id, epoch, resume))
    const { text, ...part } = yield* waitFor<LogPart>((done) => guests.log(id, after ?? '', done))
    if (after !== undefined && after !== '') return { lines: [], text, ...part }
    const lines = text.split(/\r?\n/)
    // An unfinished last line, which may be a prompt, is returned in addition to the requested lines.
    if (after === '') return { lines: [], text: lines.slice(-count - 1).join('\n'), ...part }
    if (lines.at(-1) === '') lines.pop()
    return { lines: lines.slice(-count) }
  },

  'vm.console'(context, call) {
    const { take: takes, watch } = call.params
    return admit(context, call, { kind: 'console', takes, mayType: !watch })
  },

  *'vm.exec'(context, call) {
    const { by, command, sidecar } = call.params
    const vm = yield* atHost(context, call, ANSWER_MS)
    const { id, name, spec } = guestOf(context, vm)
    checkSidecar(spec, sidecar)
    const isLine = command[0] === '/bin/sh' && command[1] === '-c'
    const [path = '', ...args] = isLine ? [...shellOf(spec.os), ...command.slice(2)] : command
    return ticketFor(context, { id, name }, by, { kind: 'exec', path, args, sidecar })
  },

  *'vm.cp'(context, call) {
    const { by, entry, keepsOwners, path, sidecar } = call.params
    const { id, name, spec } = guestOf(context, yield* atHost(context, call, ANSWER_MS))
    if (!sharesKernel(spec)) {
      const why = `${name} has a kernel of its own, so its host does not open its files`
      refuse({ code: 'USAGE', why, next: `godwit vm ssh ${name}, vm exec, or vm files` })
    }
    checkSidecar(spec, sidecar)
    const order = { vm: { id, name }, entry, keepsOwners, path, sidecar }
    const does = `copies files ${entry === undefined ? 'out of' : 'into'}`
    return ticketFor(context, order.vm, by, {
      kind: 'copy',
      does,
      open: (done) => context.vms.copyFiles(order, done),
    })
  },

  *'vm.forward'(context, call) {
    const { by, port } = call.params
    const vm = yield* atHost(context, call, ANSWER_MS)
    if (vm.wanted === 'stopped') refuse(unreachable(vm, port, 'off'))
    const { id, name, spec } = guestOf(context, vm)
    const userData = port === 22 && spec.cloudInit ? yield* attempt(storedUserData(context, id)) : undefined
    const user = userData?.ok && defaultUserIn(userData.value ?? '')
    return {
      ...ticketFor(context, { id, name }, by, { kind: 'forward', spec, port }),
      id,
      ...(user && { user }),
    }
  },

  *'vm.addresses'(context, call) {
    const { config, ports } = context
    const vm = yield* atHost(context, call, ANSWER_MS)
    const host = multiaddrHost(ports.transport.addresses()) ?? config.identity.peerName
    const found = yield* suspend<GuestAddresses>((resume) =>
      guestAddresses(ports.guestAccess.guests, guestOf(context, vm), host, resume),
    )
    return { ...found, atNextStart: atNextStart(context, vm) }
  },

  *'vm.life'(context, call) {
    const { id, name } = yield* atHost(context, call, ANSWER_MS)
    return yield* waitFor<Life>((done) => context.ports.guestAccess.guests.life({ id, name }, done))
  },

  'vm.screen': (context, call) => admit(context, call, { kind: 'screen' }),

  /**
   * Opens a channel to a guest with a ticket. The answer is the channel itself, which the control socket connects to
   * the command that asked.
   */
  'guest.connect': ({ ports }, { params }) =>
    waitFor((done) => ports.guestAccess.connect(params.peer, params.ticket, done)),
} satisfies Handlers

export function checkSidecar(spec: VmSpec, sidecar: string | undefined): void {
  const all = membersOf(spec).map((member) => member.sidecar)
  if (!all.includes(sidecar))
    refuse({
      code: 'USAGE',
      why: `${spec.name} has no sidecar ${sidecar}${all.length > 1 ? `, but ${all.slice(1).join(', ')}` : ''}`,
    })
}

type Purpose = Visit extends infer V ? (V extends Visit ? Omit<V, 'vm' | 'by' | 'nameOf'> : never) : never

/** Forwards the request to the guest's host, which issues a ticket for opening a channel to the guest. */
function* admit(context: Context, call: Call<{ name: string; by: string }>, purpose: Purpose) {
  const { id, name } = yield* atHost(context, call, ANSWER_MS)
  return ticketFor(context, { id, name }, call.params.by, purpose)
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
  const startedAt = context.vms.startedAt(vm.id)
  const bootMs = ports.drivers.guests.accelerator === 'tcg' ? EMULATED_BOOT_MS : GUEST_BOOT_MS
  const mayBeBooting =
    startedAt !== undefined && Math.abs(ports.clock.wallMs() - Date.parse(startedAt)) < bootMs
  return {
    ...(mayBeBooting && { mayBeBooting }),
    peer,
    host: peerName,
    vm: vm.name,
    ticket: ports.guestAccess.admit({ ...purpose, vm, by, nameOf }),
  }
}

/**
 * Returns a guest with the spec that it was started with, because a NIC or port forward that is pending until the next
 * start does not work yet.
 */
export function guestOf({ vms }: Pick<Context, 'vms'>, { id, name, spec }: SiteVm): Guest {
  return { id, name, spec: specOf({ spec: vms.startedSpec(id) ?? spec }) }
}

/** Returns the spec keys whose changes are pending until the guest's next start. */
function atNextStart({ vms }: Context, vm: SiteVm): string[] {
  const spec = vms.startedSpec(vm.id)
  return spec === undefined ? [] : changedKeys(specOf({ spec }), specOf(vm)).atNextStart
}
