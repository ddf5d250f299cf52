/**
 * An office with the replicas of 200 VMs, 1,450 points each. A point of each expires every 20 s while an operator looks around. Each point
 * has an image of its own, of which only the record is seeded.
 */
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Holdings } from '../../../node/features/points/host/holdings.ts'
import type { Clock } from '../../../protocols/clock.ts'
import { newUlid } from '../../../protocols/ids.ts'
import { must as valueOf } from '../../../protocols/outcome.ts'
import { openStore } from '../../../storage/level/store.ts'
import { fetchStatus, Mesh, must, type Peer, until } from '../../e2e/support.ts'
import { lower, type Row } from '../bench.ts'
import { createHalted, importHalted, lookAround, type Part, whileWatched } from './readings.ts'

export const POINTS = 'points'
const VMS = 200
const POINTS_EACH = 1_450
const EXPIRES_MS = 20_000
/** Two rounds of expiry. */
const WATCHED_MS = 65_000

export const manyPoints: Part = async (shares, print) => {
  const rows: Row[] = []
  for (const share of shares) {
    const mesh = new Mesh()
    const vms = VMS * share
    const name = `${POINTS}: ${vms * POINTS_EACH} of ${vms} VMs`
    try {
      const peer = await mesh.peer('desk', 'office', { driver: 'tcg' })
      await mesh.form(peer)
      await importHalted(mesh, peer)
      must(await mesh.godwit(peer, createHalted('web')))
      must(await mesh.godwit(peer, ['vm', 'snapshot', 'create', 'web', 'model']))
      await mesh.end(peer, 'SIGTERM')
      await seed(peer, vms)
      print(`${name}: seeded`)
      const startedMs = performance.now()
      mesh.launch(peer)
      await until('the peer to start', async () => (await mesh.try(peer, 'status')).ok, 10 * 60_000)
      rows.push(lower(name, 'start_s', (performance.now() - startedMs) / 1_000, 's'))
      await until('its endpoint', () =>
        fetchStatus(peer, '/').then(
          ({ ok }) => ok,
          () => false,
        ),
      )
      const watched = await whileWatched(name, peer, async () => {
        for (const endMs = performance.now() + WATCHED_MS; performance.now() < endMs; await sleep(5_000)) {
          await lookAround(mesh, peer)
          await mesh.ask(peer, 'point.list', { name: 'web' })
          await mesh.ask(peer, 'image.prune', { force: true })
        }
      })
      rows.push(...watched)
    } finally {
      await mesh.close()
    }
  }
  return rows
}

async function seed({ folder }: Peer, vms: number): Promise<void> {
  const store = valueOf(await openStore(join(folder, 'store')))
  const holdings = new Holdings({ store, clock: { nowMs: () => 0 } as Clock, discard() {} })
  const { snapshot: _, ...model } = holdings.snapshots()[0]!.point
  const newId = (): string => newUlid(Date.now(), Math.random)
  for (let shop = 0; shop < vms; shop++) {
    const vm = model.vm.slice(0, -26) + newId()
    const adding = Array.from({ length: POINTS_EACH }, (__, number) => {
      const disks = model.disks.map((disk) => ({ ...disk, image: randomBytes(32).toString('hex') }))
      const point = { ...model, id: newId(), vm, name: 'till', cause: 'schedule' as const, number, disks }
      const keepMs = Math.round((number + Math.random()) * EXPIRES_MS)
      return new Promise((done) => holdings.add({ point, role: 'replica', keepMs }, done))
    })
    await Promise.all(adding)
  }
  await store.close()
}
