/**
 * Moves cloud-init's user data out of replicated state, where older versions put it, into files on the VM's host
 * (node/vm/withheld-user-data.ts explains why).
 */
import type { Clock } from '../../protocols/clock.ts'
import { USER_DATA } from '../../protocols/features.ts'
import type { PeerId } from '../../protocols/ids.ts'
import type { Agreement } from '../agreement/agreement.ts'
import { SingleFlight } from '../base/single-flight.ts'
import type { SiteVm } from '../state/site.ts'
import { specOf } from '../vm/stored-spec.ts'
import type { UserDataFiles } from '../vm/user-data-files.ts'
import { userDataIn } from '../vm/withheld-user-data.ts'
import type { Vms } from './vms.ts'

/** A file whose VM was never created is deleted after a day. */
const UNUSED_MS = 86_400_000

type Dependencies = {
  readonly self: PeerId
  readonly agreement: Agreement
  readonly clock: Clock
  readonly userData: UserDataFiles
  readonly vms: Pick<Vms, 'grantOf'>
}

/** Whether every member of both groups supports specs without user data. */
export const withholds = ({ mesh, site }: Pick<Agreement, 'mesh' | 'site'>): boolean =>
  mesh.level >= USER_DATA && site.level >= USER_DATA

export class UserDataExtraction {
  readonly #deps: Dependencies
  readonly #proposals = new SingleFlight()

  constructor(deps: Dependencies) {
    this.#deps = deps
  }

  start(): void {
    const { agreement, clock, userData, vms } = this.#deps
    const nowMs = clock.wallMs()
    for (const { vm, atMs } of userData.found) {
      const isUsed = vms.grantOf(vm) !== undefined || agreement.site.state.vms[vm] !== undefined
      if (!isUsed && nowMs - atMs > UNUSED_MS) userData.remove(vm, () => {})
    }
  }

  /** Called every few seconds. */
  update(): void {
    const { agreement, self, vms } = this.#deps
    if (!withholds(agreement)) return
    for (const vm of Object.values(agreement.site.state.vms)) {
      if (vm.host !== self || vm.move !== undefined || vms.grantOf(vm.id) === undefined) continue
      const move = agreement.mesh.state.moves[vm.id]
      const isInMesh = move !== undefined && move.state === 'taken' && hasUserData(move)
      if (hasUserData(vm) || isInMesh) this.#proposals.run(vm.id, (done) => this.#extract(vm, isInMesh, done))
    }
  }

  #extract(vm: SiteVm, isInMesh: boolean, done: () => void): void {
    const { agreement, userData: files } = this.#deps
    const command = { kind: 'vm-withhold', vm: vm.id } as const
    const propose = (): void => {
      if (isInMesh) agreement.proposeMesh(command, done)
      else agreement.proposeSite(command, done)
    }
    const userData = userDataIn(specOf(vm))
    if (userData === undefined) return propose()
    files.put(vm.id, userData, (stored) => (stored.ok ? propose() : done()))
  }
}

/** Checks the text first: most specs have none, and this runs every few seconds. */
const hasUserData = (vm: { readonly spec: string }): boolean =>
  vm.spec.includes('"cloudInit"') && userDataIn(specOf(vm)) !== undefined
