/** What only the host of a VM has: its cloud-init user data (node/vm/withheld-user-data.ts explains why), its UEFI variables and its TPM. */
import { hash } from 'node:crypto'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import type { SiteVm } from '../../state/site.ts'
import { specOf } from '../../vm/stored-spec.ts'
import { userDataIn } from '../../vm/withheld-user-data.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { atHost } from '../../toolkit/old/forwarding.ts'

export const USER_DATA = {
  'vm.user-data': (context, call) => atHost(context, call, (vm) => readUserData(context, vm, call.done)),
  'user-data.keep': ({ ports }, { params, done }) => ports.userData.put(params.name, params.userData, done),
  'vm.variables': ({ ports }, { params, done }) =>
    ports.drivers.disks.variables(params.name, (outcome) => {
      if (!outcome.ok) return done(outcome)
      const variables = Buffer.from(outcome.value ?? [])
      done(ok({ variables: hash('sha256', variables) === params.unless ? '' : variables.toString('base64') }))
    }),
} satisfies HandlersCb

function readUserData({ ports }: Context, vm: SiteVm, done: Done<{ userData: string }>): void {
  const inSpec = userDataIn(specOf(vm))
  if (inSpec !== undefined) return done(ok({ userData: inSpec }))
  ports.userData.get(vm.id, (outcome) => {
    if (!outcome.ok) return done(outcome)
    const { value: userData } = outcome
    if (userData === undefined)
      return done(failed({ code: 'NOT_FOUND', what: 'user data of vm', name: vm.name }))
    done(ok({ userData }))
  })
}
