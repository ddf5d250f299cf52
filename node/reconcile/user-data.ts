/** Decides when a host keeps cloud-init's user data in a file (node/vm/user-data/withheld-user-data.ts explains why it does). */
import type { Clock } from '../../protocols/clock.ts'
import { elapsedMs } from '../../protocols/dates.ts'
import type { PeerId } from '../../protocols/ids.ts'
import type { Agreement } from '../cluster/agreement/agreement.ts'
import type { UserDataFiles } from '../vm/user-data/user-data-files.ts'
import type { Vms } from './vms.ts'

/** A user data file whose VM was never created is deleted after a day. */
const UNUSED_MS = 86_400_000

export type UserDataDependencies = {
  readonly self: PeerId
  readonly agreement: Agreement
  readonly clock: Clock
  readonly userData: UserDataFiles
  readonly vms: Pick<Vms, 'grantOf' | 'promiseOf'>
}

/** Deletes old user data files that belong to no VM. Called once the guests of this host are known. */
export function deleteUnusedUserData({ agreement, clock, userData, vms }: UserDataDependencies): void {
  for (const [vm, atMs] of userData.stored()) {
    const isUsed = (vms.grantOf(vm) ?? vms.promiseOf(vm)?.kept ?? agreement.site.state.vms[vm]) !== undefined
    if (!isUsed && elapsedMs(atMs, clock.wallMs()) > UNUSED_MS) userData.remove(vm, () => {})
  }
}
