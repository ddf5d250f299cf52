import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { SimBackups } from '../../simulator/backups.ts'
import { SimChunkStore, SimManifestStore } from '../../simulator/chunk-store.ts'
import { Life } from '../../simulator/peer-process.ts'
import { SimPlaces } from '../../simulator/places.ts'
import { World } from '../../simulator/world.ts'
import { openBackups } from '../../storage/backup/peer-backups.ts'
import { type BackupHost, contract } from '../contracts/backups.ts'
import { newHost } from '../storage/backup/support.ts'

contract('backups in the simulator', (t) => {
  const world = new World(1)
  const places = new SimPlaces()
  const running = setInterval(() => world.run(world.nowMs + 10_000))
  t.teardown(() => clearInterval(running))
  const host = (name: string): BackupHost => {
    const stores = { chunks: new SimChunkStore(world, name), manifests: new SimManifestStore(world, name) }
    return { ...stores, backups: new SimBackups({ life: new Life(world), places, known: new Map(), stores }) }
  }
  const place = '/backups'
  return Promise.resolve({
    place,
    hosts: [host('a'), host('b')],
    loseData: () => places.repositories.get(place)?.frames.clear(),
  })
})

contract('backups in a folder', async (t) => {
  const host = async (name: string) => {
    const stores = await newHost(t)
    return { ...stores, backups: openBackups(stores.folder, name, stores) }
  }
  const hosts = [await host('a'), await host('b')] as const
  const place = join(hosts[0].folder, 'backups')
  return { place, hosts, loseData: () => rmSync(join(place, 'packs'), { recursive: true }) }
})
