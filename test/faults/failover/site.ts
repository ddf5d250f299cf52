/** A real site of two hosts and a witness, each with a namespace, a cable and a disk that can lose power, and one VM. It needs root. */
import type { VmView } from '../../../node/rpc/views.ts'
import { type Peer, until } from '../../e2e/support.ts'
import { openLab } from '../../lab/lab.ts'
import { type GuestKind, VmLab, WITNESS } from './vm-lab.ts'

const SITE = 'harbour'
const NAMES = ['crane', 'mast', WITNESS]
export const VM = 'till'

export type Role = 'host' | 'standby' | 'witness'

export class Site extends VmLab {
  /** The VM runs, and has no copy yet. */
  static async open(kind: GuestKind): Promise<Site> {
    const link = { sites: [{ name: SITE, peers: NAMES }], rateMbit: 1_000, rttMs: 0 }
    const site = new Site(await openLab(link), link.sites, VM, kind)
    await site.form()
    return site
  }

  async arm(): Promise<Record<Role, Peer>> {
    await this.type(this.peer(this.tally.newest.host), `vm protect ${VM} --rpo 0 --failover automatic`)
    return this.armed()
  }

  /** Waits until the VM is armed, and its guest has counted since. */
  async armed(): Promise<Record<Role, Peer>> {
    let view: VmView | undefined
    const isArmed = async (): Promise<boolean> => {
      const { host } = this.tally.newest
      view = await this.view(this.peer(host))
      return view?.copy?.state === 'armed' && view.host === host && view.state === 'running'
    }
    await until(`${VM} to be armed`, isArmed, this.limitMs).catch((error: Error) => {
      throw new Error(`${error.message}: ${JSON.stringify([view?.host, view?.state, view?.why, view?.copy])}`)
    })
    await this.counted()
    const host = view?.host ?? ''
    const standby = view?.copy?.at ?? ''
    return { host: this.peer(host), standby: this.peer(standby), witness: this.peer(WITNESS) }
  }

  /** Orders the guest `counter` to write, and waits until both hosts have merged its disk and the VM is armed. */
  async writePastMerge({ host, standby }: Record<Role, Peer>): Promise<void> {
    await this.writeUntilMerged(host, [host, standby])
    await this.armed()
  }

  /** Packets from one host to another vanish, or pass again. */
  async route(from: Peer, to: Peer, verb: 'add' | 'del'): Promise<void> {
    await this.inside(from, `ip route ${verb} blackhole ${this.lab.address(SITE, to.name)}/32`)
  }
}
