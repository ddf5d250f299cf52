/**
 * Moves cloud-init's user data out of replicated state, where older versions put it, into files on the VM's host
 * (node/vm/withheld-user-data.ts explains why).
 */
import type { Clock } from '../../protocols/clock.ts'
import { elapsedMs } from '../../protocols/dates.ts'
import { USER_DATA } from '../../protocols/features.ts'
import type { PeerId } from '../../protocols/ids.ts'
import type { Agreement } from '../cluster/agreement/agreement.ts'
import type { SingleFlight } from '../base/single-flight.ts'
import { specOf } from '../vm/stored-spec.ts'
import type { UserDataFiles } from '../vm/user-data-files.ts'
import { userDataIn } from '../vm/withheld-user-data.ts'
import type { Vms } from './vms.ts'

/** A user data file whose VM was never created is deleted after a day. */
const UNUSED_MS = 86_400_000

export type UserDataDependencies = {
  readonly self: PeerId
  readonly agreement: Agreement
  readonly clock: Clock
  readonly userData: UserDataFiles
  readonly vms: Pick<Vms, 'grantOf'>
}

/** Whether every member of the mesh's and the site's Raft groups supports specs without cloud-init user data. */
export const withholds = ({ mesh, site }: Pick<Agreement, 'mesh' | 'site'>): boolean =>
  mesh.level >= USER_DATA && site.level >= USER_DATA

/** Deletes old user data files that belong to no VM. Called once the guests of this host are known. */
export function deleteUnusedUserData({ agreement, clock, userData, vms }: UserDataDependencies): void {
  for (const { vm, atMs } of userData.found) {
    const isUsed = vms.grantOf(vm) !== undefined || agreement.site.state.vms[vm] !== undefined
    if (!isUsed && elapsedMs(atMs, clock.wallMs()) > UNUSED_MS) userData.remove(vm, () => {})
  }
}

/**
 * Writes the user data in the specs of this host's VMs to files, and proposes its removal from the replicated state.
 * Called every few seconds.
 */
export function extractUserData(
  { agreement, self, userData, vms }: UserDataDependencies,
  proposals: SingleFlight,
): void {
  if (!withholds(agreement)) return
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
