/**
 * An office and two shops run release 0.3.0 from its Debian package, and a fleet of hosts upgrades all four hosts to this version while
 * the tills sell. It uses the lab of `npm run faults -- chain`, and needs root.
 */
import { makeDebianPackage } from '../../../node/packaging/debian.ts'
import { BASELINE_LEVEL, FEATURE_LEVEL } from '../../../protocols/features.ts'
import { random } from '../../../simulator/random.ts'
import { checkBulk, writePastMerge } from '../../faults/chain/bulk.ts'
import { Chain, SHOPS } from '../../faults/chain/chain.ts'
import { closeDay, sparing } from '../../faults/chain/checks.ts'
import { DAYS } from '../../faults/chain/days.ts'
import { openShops } from '../../faults/chain/fleet.ts'
import { Hosts, versionOf } from '../../faults/chain/hosts.ts'
import { rollOut, untilUpgraded } from '../../faults/chain/upgrades.ts'
import { keepLogs } from '../../faults/kept-logs.ts'
import { longSerial } from '../../tier.ts'
import { debianPackageOf, FIFTH } from '../../upgrade/released.ts'

/** The feature levels of all logs on all hosts, each level once. */
async function levelsOf(chain: Chain): Promise<(number | undefined)[]> {
  const lists = await Promise.all(chain.hosts.running().map((host) => chain.ask(host, 'raft.list')))
  return [...new Set(lists.flatMap((groups) => groups?.map(({ level }) => level) ?? [undefined]))]
}

longSerial('a fleet of hosts upgrades a mesh from 0.3.0, and its guests run on', async (t) => {
  t.timeout(1_800_000)
  const chain = new Chain(await Hosts.open())
  const { hosts } = chain
  t.teardown(async () => {
    if (!t.passed) t.log(`logs, and the commands in diary.log: ${keepLogs(hosts.mesh)}`)
    await chain.close()
  })
  await hosts.form(debianPackageOf(FIFTH))
  await openShops(chain)
  for (const shop of SHOPS) await writePastMerge(chain, shop)
  t.deepEqual(await levelsOf(chain), [BASELINE_LEVEL])

  hosts.packageFile = makeDebianPackage('x64', hosts.mesh.folder, ['-Znone'])
  hosts.version = versionOf(hosts.packageFile)
  await sparing(chain, SHOPS, async () => {
    await rollOut(chain, hosts.packageFile)
    await untilUpgraded(chain)
    await chain.type('fleet status hosts --wait')
    await chain.until(async () => {
      const levels = await levelsOf(chain)
      return levels.join() === String(FEATURE_LEVEL) ? [] : [`the levels are ${levels.join(', ')}`]
    })
  })
  for (const shop of SHOPS) await checkBulk(chain, shop)
  await closeDay(chain)

  // The standby that 0.3.0 has made takes its till over, and the fleet that 0.3.0 has applied rolls out another image.
  await DAYS['power cut, takeover and update']?.(chain, random(1, 'after the upgrade'))
  await closeDay(chain)
})
