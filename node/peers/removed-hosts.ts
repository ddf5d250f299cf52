/** Takes peers that the mesh has removed off the hosts of their site. The site's leader proposes it until it is agreed. */
import type { PeerId } from '../../protocols/ids.ts'
import type { Agreement } from '../agreement/agreement.ts'
import { SingleFlight } from '../base/single-flight.ts'

export class RemovedHosts {
  readonly #self: PeerId
  readonly #agreement: Pick<Agreement, 'mesh' | 'site' | 'proposeSite'>
  readonly #proposals = new SingleFlight()

  constructor(self: PeerId, agreement: Pick<Agreement, 'mesh' | 'site' | 'proposeSite'>) {
    this.#self = self
    this.#agreement = agreement
  }

  /** The mesh's state has changed. */
  update(): void {
    const { mesh, site } = this.#agreement
    if (site.role !== 'leader') return
    const { peers, removed = {} } = mesh.state
    for (const host of Object.keys(site.state.hosts)) {
      // A removed peer keeps its own VMs, so it does not take itself off.
      if (removed[host] === undefined || peers[host] !== undefined || host === this.#self) continue
      this.#proposals.run(host, (done) => this.#agreement.proposeSite({ kind: 'host-leave', host }, done))
    }
  }
}
