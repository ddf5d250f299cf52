/** Simulated sites named aa, bb, cc and so on, whose VMs at aa have `failover: site` and a replica at bb. */
import type { SiteFailoverMark } from '../../../../node/vm/vm-marks.ts'
import { specNamed } from '../../../../simulator/operators.ts'
import { Terminals } from '../../../../simulator/terminals.ts'
import { PairMesh } from './support.ts'

export const protect = { replicas: ['bb'], rpo: '30s' }

export class Sites extends PairMesh {
  constructor(peers: readonly number[] = [1, 1, 1], ofAll: object = {}) {
    super(peers.map((count, at) => ({ name: 'abcdef'.charAt(at).repeat(2), peers: count, ...ofAll })))
  }

  try(name: string, more: object = {}, host = 'aa-1') {
    const spec = { ...specNamed(name), protect, failover: 'site', ...more }
    return this.typed<{ id: string }>('aa-1', 'vm.create', { spec, host })
  }

  add(name: string, more: object = {}, host = 'aa-1'): string {
    const created = this.try(name, more, host)
    if (!created.ok) throw new Error(JSON.stringify(created.failure))
    return created.value.id
  }

  armed(name: string, more: object = {}): string {
    const id = this.add(name, more)
    this.untilMark(id, 'armed')
    return id
  }

  mark(id: string, host = 'aa-1'): SiteFailoverMark | undefined {
    return this.host(host).node?.context.pairs.siteHost.markOf(id)
  }

  untilMark(id: string, state: SiteFailoverMark['state'], host = 'aa-1'): void {
    this.until(`the VM is ${state}`, () => this.mark(id, host)?.state === state, 90_000)
  }

  commandLine(line: string, at = 'aa-1') {
    const terminals = new Terminals(this.world)
    const ran = terminals.type(this.host(at), line.split(' '))
    return terminals.drive(ran, this.world.nowMs + 60_000, () => {})
  }
}
