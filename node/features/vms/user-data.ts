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
import { userDataIn } from '../../vm/user-data/withheld-user-data.ts'
import type { Context, Handlers } from './context.ts'

export const USER_DATA = {
  *'vm.user-data'(context, call) {
    const vm = yield* atHost(context, call)
    const userData = userDataIn(specOf(vm)) ?? (yield* storedUserData(context, vm.id))
    if (userData === undefined) refuse({ code: 'NOT_FOUND', what: 'user data of vm', name: vm.name })
    return { userData }
  },

  'user-data.keep': ({ ports }, { params }) =>
    waitFor((done) => ports.userData.put(params.name, params.userData, done)),

  *'vm.variables'({ ports }, { params: { name, unless } }) {
    const stored = yield* waitFor<Uint8Array | undefined>((done) => ports.drivers.disks.variables(name, done))
    const variables = Buffer.from(stored ?? [])
    return { variables: hash('sha256', variables) === unless ? '' : variables.toString('base64') }
  },
} satisfies Handlers

export const storedUserData = ({ ports }: Context, vm: VmId): Routine<string | undefined> =>
  waitFor((done) => ports.userData.get(vm, done))
