/** What tests of synchronous copies do to a simulated mesh. */
import type { CopyMark } from '../../../../node/vm/vm-marks.ts'
import { PointMesh } from '../points/support.ts'

export class PairMesh extends PointMesh {
  /** A VM on `host` whose copy is in sync on `standby`, and that is armed if `failover` is automatic. @returns Its id. */
  paired(name: string, host: string, standby: string, failover = 'automatic'): string {
    const id = this.running(name, host)
    const changes = { failover, protect: { rpo: '0', replicas: [standby] } }
    this.value(host, 'vm.set', { name, changes, dryRun: false })
    this.untilCopy(host, id, failover === 'automatic' ? 'armed' : 'in-sync')
    return id
  }

  copy(host: string, id: string): CopyMark | undefined {
    return this.host(host).node?.context.pairs.host.markOf(id)
  }

  untilCopy(host: string, id: string, state: CopyMark['state'], ms = 60_000): number {
    try {
      return this.until(`the copy is ${state}`, () => this.copy(host, id)?.state === state, ms)
    } catch (error) {
      throw new Error(`on ${host}: ${JSON.stringify(this.copy(host, id))}`, { cause: error })
    }
  }

  /** Cuts the cable of a host. */
  unplug(name: string): void {
    const { id } = this.host(name).terms
    for (const { terms } of this.cluster.hosts) if (terms.id !== id) this.cluster.network.cut(id, terms.id)
  }

  /** Advances the simulation by `ms`. @returns The guest's longest stall in that time, in ms. */
  longestStall(id: string, ms: number): number {
    let count = -1
    let sinceMs = this.world.nowMs
    let longestMs = 0
    for (let left = ms; left > 0; left -= 100) {
      this.run(100)
      const now = this.guests().find(({ vm }) => vm === id)?.count ?? count
      if (now !== count) [count, sinceMs] = [now, this.world.nowMs]
      longestMs = Math.max(longestMs, this.world.nowMs - sinceMs)
    }
    return longestMs
  }
}
