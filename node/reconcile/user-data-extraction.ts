/**
 * Moves cloud-init's user data out of replicated state, where older versions put it, into files on the VM's host
 * (node/vm/user-data/withheld-user-data.ts explains why).
 */
import type { SingleFlight } from '../base/single-flight.ts'
import { specOf } from '../vm/spec/stored-spec.ts'
import type { UserDataDependencies } from './user-data.ts'
import { userDataIn } from '../vm/user-data/withheld-user-data.ts'

/**
 * Writes the user data in the specs of this host's VMs to files, and proposes its removal from the replicated state.
 * Called every few seconds.
 */
export function extractUserData(
  { agreement, self, userData, vms }: UserDataDependencies,
  proposals: SingleFlight,
): void {
  for (const vm of Object.values(agreement.site.state.vms)) {
    if (vm.host !== self || vm.move !== undefined || vms.grantOf(vm.id) === undefined) continue
    const move = agreement.mesh.state.moves[vm.id]
    const isInMesh = move !== undefined && move.state === 'taken' && hasUserData(move)
    if (!hasUserData(vm) && !isInMesh) continue
    proposals.run(`withhold ${vm.id}`, (done) => {
      const command = { kind: 'vm-withhold', vm: vm.id } as const
      const propose = (): void =>
        isInMesh ? agreement.proposeMesh(command, done) : agreement.proposeSite(command, done)
      const text = userDataIn(specOf(vm))
      if (text === undefined) propose()
      else userData.put(vm.id, text, (stored) => (stored.ok ? propose() : done()))
    })
  }
}

/**
 * Whether a spec contains user data. Searches the spec's text before it parses it, because most specs have no user data
 * and this runs every few seconds. Empty user data, which a VM restored from a backup may have, holds no secret and
 * stays in the spec.
 */
const hasUserData = (vm: { readonly spec: string }): boolean =>
  vm.spec.includes('"cloudInit"') && Boolean(userDataIn(specOf(vm)))
