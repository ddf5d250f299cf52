/** The chain's fleet of hosts, and the releases of Godwit for it. */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Random } from '../../../simulator/random.ts'
import { writeRelease } from '../../lab/releases.ts'
import type { Chain } from './chain.ts'
import { PILOT } from './fleet.ts'
import { SITES } from './hosts.ts'

/** A broken release takes its whole deadline to fail. */
const DEADLINES = { good: '3m', exits: '30s' }

/** A release that exits stops at the pilot. During the next one the pilot's standby loses power. */
export async function upgradeHosts(chain: Chain, dice: Random): Promise<void> {
  const { hosts } = chain
  await publish(chain, 'exits')
  const { code } = await chain.attempt(['fleet', 'status', 'hosts', '--wait'])
  assert.equal(code, 1, 'a release that exits was not withdrawn')
  await untilUpgraded(chain)

  hosts.version = await publish(chain, 'good')
  const standby = hosts.running(PILOT).find((host) => host !== chain.hostOf(PILOT))
  const phase = dice.pick(['checking', 'baking', 'keeping'])
  assert(standby !== undefined)
  const hasReached = (): boolean => standby.system?.record().trial?.phase === phase
  await chain.until(() => (hasReached() ? [] : [`${standby.name} is not ${phase}`]), 100)
  chain.note(`${standby.name} loses power while it is ${phase}`)
  await hosts.cutPower(standby)
  await hosts.boot(standby)
  await chain.type('fleet status hosts --wait')
}

/** A new box follows the fleet too. */
export function untilUpgraded(chain: Chain): Promise<void> {
  return chain.until(async () => {
    const late: string[] = []
    for (const { name, system } of chain.hosts.all)
      if (system && (system.record().trial || (await system.version()) !== chain.hosts.version))
        late.push(`${name} is not at rest with ${chain.hosts.version}: ${JSON.stringify(system.record())}`)
    return late
  })
}

/** @returns The version. */
async function publish(chain: Chain, kind: 'exits' | 'good'): Promise<string> {
  const { mesh, packageFile } = chain.hosts
  const file = join(mesh.folder, 'next.deb')
  const version = await writeRelease(packageFile, file, kind, chain.releases + 1)
  await rollOut(chain, file, DEADLINES[kind])
  return version
}

/** Imports a Debian package at the office, and applies a fleet that installs it on all hosts, the pilot's first. */
export async function rollOut(chain: Chain, file: string, deadline = DEADLINES.good): Promise<void> {
  const { key, mesh } = chain.hosts
  const release = `godwit-${++chain.releases}`
  await chain.type(`image import ${release} ${file}`)
  const update = { waves: ['ring = pilot', '100%'], deadline, bake: '5s' }
  const document = { fleet: 'hosts', sites: 'hosts.csv', host: { release }, update }
  const rows = Object.keys(SITES).map((site) => `${site},${site === PILOT ? 'pilot' : 'rest'}\n`)
  writeFileSync(join(mesh.folder, 'hosts.csv'), `name,ring\n${rows.join('')}`)
  writeFileSync(join(mesh.folder, 'hosts.yaml'), JSON.stringify(document))
  await chain.type(`apply -f ${join(mesh.folder, 'hosts.yaml')} --sign-with ${key}`)
}
