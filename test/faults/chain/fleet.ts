/** The files of the chain's fleet of tills, and the releases of its image. */
import { execFile } from 'node:child_process'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { smallImage } from '../../guest/server-image.ts'
import { BACKUP_EVERY_MS, type Chain, publishedPort, RPO_MS, SHOPS } from './chain.ts'
import type { Shop } from './hosts.ts'

export const PILOT: Shop = 'harbour'
const RPO = `${RPO_MS / 1_000}s`

const TABLE = `name,ring,failover,rpo,remote
harbour,pilot,automatic,0,${RPO}
kiosk,rest,manual,${RPO},
`

const template = (image: string, place: string, deadline: string): string => `fleet: till
sites: shops.csv
defaults: { remote: '' }
vm:
  memory: 128MiB
  disks:
    - { image: ${image}, replace: true }
    - { size: 256MiB }
  nics:
    - { kind: network, network: tills }
    - { kind: user, forwards: ['5432:5432'] }
  services: ['sales-\${site.name}']
  failover: \${site.failover}
  protect:
    rpo: \${site.rpo}
    remoteRpo: \${site.remote}
    replicas: [office]
    backups: [{ to: ${place}, via: office/office-1, every: ${BACKUP_EVERY_MS / 1_000}s, keep: 1h }]
update:
  waves: [ring = pilot, 100%]
  checks: [selftest]
  deadline: ${deadline}
  bake: 1s
`

/** A broken release takes its whole deadline to fail. A good one may boot on a busy machine. */
const DEADLINES = { good: '3m', broken: '30s' }

export async function openShops(chain: Chain): Promise<void> {
  await chain.type('site limit --all --yes')
  await chain.type('network create tills --subnet 10.77.0.0/16')
  await chain.type('site grant --all --network tills')
  await chain.type('site witness harbour office-1')
  const release = await publish(chain, 'good')
  await chain.untilSale(PILOT)
  // A schedule writes only to a place that a command has opened.
  await chain.type(`vm backup ${PILOT}/till --to ${chain.place}`)
  await untilRolledOut(chain, release)
  for (const shop of SHOPS)
    await chain.type(`network publish tills sales-${shop}:5432 --port ${publishedPort(shop)}`)
}

/** Rolls a good release out to all shops. */
export async function update(chain: Chain): Promise<void> {
  await untilRolledOut(chain, await publish(chain, 'good'))
}

export async function untilRolledOut(chain: Chain, release: string): Promise<void> {
  await chain.type('fleet status till --wait')
  for (const shop of SHOPS) await chain.untilSale(shop, `with ${release}`, (sale) => sale.release === release)
}

/** Builds the next release, and applies the files with it. @returns Its name. */
export async function publish(chain: Chain, kind: 'broken' | 'good'): Promise<string> {
  const release = `till-${++chain.releases}`
  const image = join(chain.hosts.mesh.folder, `${release}.raw`)
  const recipe = join(import.meta.dirname, '../../guest/till.sh')
  await promisify(execFile)(recipe, [await smallImage('database'), image, release, kind, '1'])
  await chain.type(`image import ${release} ${image}`)
  // Boxes come with the first release, which costs far less CPU than its download.
  if (chain.releases === 1)
    await Promise.all(
      SHOPS.flatMap((shop) => chain.hosts.running(shop)).map((host) =>
        chain.type(`image import on-${host.name} ${image}`, host),
      ),
    )
  rmSync(image)
  const folder = join(chain.hosts.mesh.folder, 'files')
  mkdirSync(folder, { recursive: true })
  writeFileSync(join(folder, 'shops.csv'), TABLE)
  writeFileSync(join(folder, 'till.yaml'), template(release, chain.place, DEADLINES[kind]))
  await chain.type(`apply -f ${folder} --yes`)
  return release
}
