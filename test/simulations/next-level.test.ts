/** A fleet of hosts brings a release with one more feature level. The peers of this file know such a level. */
import { registerHooks } from 'node:module'
import test from 'ava'

const NEXT = 'FEATURES.push({ level: BASELINE_LEVEL + FEATURES.length, name: "next", until: "" })'

registerHooks({
  load(url, context, next) {
    const loaded = next(url, context)
    if (!url.endsWith('/protocols/features.ts')) return loaded
    return {
      ...loaded,
      source: Buffer.from(loaded.source as string)
        .toString()
        .replace(/^export const FEATURE_LEVEL/m, `${NEXT};$&`),
    }
  },
})
const { FEATURE_LEVEL } = await import('../../protocols/features.ts')
const { HostFleet, upgradesOf } = await import('./host-fleet.ts')

test("the mesh's level waits for a site that is cut off", async (t) => {
  const fleet = new HostFleet({ cove: 1, isle: 1 })
  const { cluster, terminals } = fleet
  const office = cluster.host('office-1')
  const cove = cluster.host('cove-1')
  const meshLevel = (): number | undefined => office.node?.context.agreement.mesh.level
  for (const host of cluster.hosts) upgradesOf(host).firstLevel = FEATURE_LEVEL - 1
  await fleet.play(async () => {
    await fleet.type('site limit --all --yes')
    cluster.network.cutSite('isle')
    await terminals.sleep(60_000)
    const update = { waves: ['100%'] }
    await fleet.apply({ release: 'v2' }, { sites: ['office', 'cove', 'isle'], update })
    await fleet.untilAllHave('v2', [office, cove])
    await terminals.sleep(300_000)
    t.is(cove.node?.context.agreement.site.level, FEATURE_LEVEL)
    t.is(meshLevel(), FEATURE_LEVEL - 1)
    cluster.network.heal('isle')
    await fleet.untilAllHave('v2')
    await fleet.until('the next level', () => meshLevel() === FEATURE_LEVEL)
  })
})
