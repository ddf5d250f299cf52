/** Answers requests for the cloud-init user data of a VM, on its host. node/vm/withheld-user-data.ts explains why it is there. */
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import type { SiteVm } from '../../state/site.ts'
import { specOf } from '../../vm/stored-spec.ts'
import { userDataIn } from '../../vm/withheld-user-data.ts'
import type { Context } from '../context.ts'

export function readUserData({ ports }: Context, vm: SiteVm, done: Done<{ userData: string }>): void {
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
