/**
 * Serves the data that only a VM's host has: its cloud-init user data (node/vm/user-data/withheld-user-data.ts explains why), its
 * UEFI variables and its TPM.
 */
import { hash } from 'node:crypto'
import type { VmId } from '../../../protocols/ids.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { type Routine, waitFor } from '../../base/routine.ts'
import { atHost } from '../../toolkit/forwarding.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { isWithheld, userDataIn } from '../../vm/user-data/withheld-user-data.ts'
import type { Context, Handlers } from './context.ts'
import type { Call } from '../../rpc/call.ts'
import type { SiteVm } from '../../state/site.ts'
import { tryToCatchUp } from '../../toolkit/logs.ts'
import { envFileFault, variablesIn } from '../../vm/containers/env-file.ts'
import { isContainer } from '../../vm/runtimes.ts'
import { digestsOf, whyTooLong } from '../../vm/user-data/envelope.ts'

export const USER_DATA = {
  *'vm.user-data'(context, call) {
    const vm = yield* atHost(context, call)
    const userData = userDataIn(specOf(vm)) ?? (yield* storedUserData(context, vm.id))
    if (userData === undefined) refuse({ code: 'NOT_FOUND', what: 'user data of vm', name: vm.name })
    return { userData }
  },

  *'vm.set-user-data'(context, call) {
    const { id, name } = yield* onOwnHost(context, call)
    const { userData } = call.params
    yield* tryToCatchUp(context, 'site')
    const vm = context.agreement.site.state.vms[id] ?? refuse({ code: 'NOT_FOUND', what: 'vm', name })
    // The destination of a move may have fetched the user data already.
    const move = context.moves.activeMove(id) ?? vm.move?.m
    if (move !== undefined) refuse({ code: 'BUSY', vm: name, by: `move ${move}` })
    const spec = specOf(vm)
    if (!isWithheld(spec)) refuse({ code: 'NOT_FOUND', what: 'user data of vm', name })
    const why = whyTooLong(userData) ?? (isContainer(spec) ? envFileFault(userData) : undefined)
    if (why !== undefined) refuse({ code: 'USAGE', why })
    yield* waitFor((done) => context.secrets.files.put(id, userData, done))
    return { name }
  },

  *'vm.compare-variables'(context, call) {
    const vm = yield* onOwnHost(context, call)
    const { digests, key } = call.params
    const stored = isWithheld(specOf(vm)) ? yield* storedUserData(context, vm.id) : undefined
    const text = yield* waitFor<string>((done) => context.secrets.fill(vm.id, specOf(vm), stored ?? '', done))
    const own = digestsOf(variablesIn(text), key)
    return { differing: Object.keys({ ...own, ...digests }).filter((name) => own[name] !== digests[name]) }
  },

  'user-data.keep': ({ ports }, { params }) =>
    waitFor((done) => ports.userData.put(params.name, params.userData, done)),

  *'vm.variables'({ ports }, { params: { name, unless } }) {
    const stored = yield* waitFor<Uint8Array | undefined>((done) => ports.drivers.disks.variables(name, done))
    const variables = Buffer.from(stored ?? [])
    return { variables: hash('sha256', variables) === unless ? '' : variables.toString('base64') }
  },
} satisfies Handlers

/** Like `atHost`, but fails instead of going on at another peer. */
function* onOwnHost(context: Context, call: Call<{ name: string }>): Routine<SiteVm> {
  const vm = yield* atHost(context, call)
  return vm.host === context.config.identity.peer
    ? vm
    : refuse({ code: 'PEER_UNREACHABLE', peer: vm.host, afterMs: 0 })
}

export const storedUserData = ({ ports }: Context, vm: VmId): Routine<string | undefined> =>
  waitFor((done) => ports.userData.get(vm, done))
