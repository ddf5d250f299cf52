/** What a network adds to the traffic of idle sites: the same simulated mesh without one, and with the VM of each site on it. */
import assert from 'node:assert/strict'
import { must } from '../../../protocols/outcome.ts'
import { totalOf } from '../../../protocols/traffic.ts'
import type { Scene } from '../../../simulator/study/scene.ts'
import { idleScene, type Times } from '../footprint/simulated-traffic.ts'

/** For one command at each site. */
const STEP_MS = 20_000

/** GB in 30 days for the mean site. The two meshes differ by chance too, so it can be below 0. */
export function addedIdleGB(count = 200, times: Times = { settleMs: 90_000, idleMs: 120_000 }): number {
  const sites = Array.from({ length: count }, (_, n) => ({ name: `site-${n}`, hosts: 1 }))
  const [without = 0, added = 0] = [false, true].map((hasNetwork) => {
    const { months, scene } = idleScene(sites, times, (formed) => giveCards(formed, hasNetwork))
    for (const { routers } of scene.cluster.hosts)
      assert.equal(Object.keys(routers.plans[0]?.routes ?? {}).length, hasNetwork ? count - 1 : 0)
    return months.values().reduce((sum, month) => sum + totalOf(month), 0) / count
  })
  return added - without
}

function giveCards(scene: Scene, hasNetwork: boolean): void {
  const { cluster, world } = scene
  const all = cluster.hosts.map(({ terms }) => terms.site)
  const step = (sites: readonly string[], method: string, params: object): void => {
    for (const site of sites) scene.ask(site, method, { name: 'shop', ...params }, must)
    world.run(world.nowMs + STEP_MS)
  }
  step(hasNetwork ? all.slice(0, 1) : [], 'network.create', { subnet: '10.77.0.0/16', default: 'allow' })
  const nics = [hasNetwork ? { kind: 'network', network: 'shop' } : { kind: 'user' }]
  step(all, 'vm.set', { changes: { nics }, dryRun: false })
  step(all, 'vm.restart', {})
}
