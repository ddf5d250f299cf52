/**
 * Steps with images and volumes, and with what a host keeps of VMs that have left it.
 *
 * A volume has to outlive its holder, and the points of exports have to give their room back.
 */
import { rmSync } from 'node:fs'
import type { LocationView } from '../../../../node/rpc/views.ts'
import { checkImage, checkPoint, checkSnapshots, newExportFolder } from '../exports.ts'
import {
  adopt,
  busily,
  capturing,
  createContainer,
  createVm,
  deleteGuest,
  importImage,
  makeRoom,
  removeImage,
  volumesOf,
} from '../guests.ts'
import { exactly } from '../history.ts'
import type { Host } from '../host.ts'
import { mergeUntil, perhapsInMerge } from '../merges.ts'
import { patiently } from '../patience.ts'
import { MIB, type Stamps } from '../sectors.ts'
import type { World } from '../world.ts'
import { noise } from '../writes.ts'
import type { Steps } from './step.ts'

const someImage = async (world: World): Promise<string> =>
  world.images.size === 0 ? importImage(world) : world.dice.pick([...world.images.keys()])

export const untilFree = (world: World, volume: string): Promise<void> =>
  patiently(`${volume} to be free`, async () =>
    (await volumesOf(world)).some(({ name, state }) => name === volume && state === 'free'),
  )

export async function deleteKept(world: World, host: Host, flags = ''): Promise<void> {
  for (const { name } of await world.ask<{ name: string }[]>(host, 'image.kept')) {
    // Without --force a host refuses to delete a copy whose data no other peer is known to have. It may also be gone by now.
    await world.attempt(`image kept --delete ${name} --yes${flags}`, host)
  }
}

export const IMAGE_STEPS: Steps = {
  'image-export': {
    uses: ['image.export', 'image.pull', 'image.verify'],
    async run(world, guest) {
      const name = await someImage(world)
      await perhapsInMerge(world, guest)
      await world.type(`image pull ${name}`, guest.host)
      await world.type(`image verify ${name}`, guest.host)
      await checkImage(world, name)
    },
  },
  'image-rename-and-pin': {
    uses: ['image.rename', 'image.pin'],
    async run(world, guest) {
      const old = await someImage(world)
      const name = world.newName('image')
      await world.type(`image rename ${old} ${name}`)
      world.images.set(name, world.images.get(old) as Stamps)
      world.images.delete(old)
      await world.type(`image pull ${name}`, guest.host)
      await world.type(`image pin ${name}`, guest.host)
      await perhapsInMerge(world, guest)
      await world.type('image prune --yes', guest.host)
      await world.type(`image unpin ${name}`, guest.host)
      await checkImage(world, name)
    },
  },
  'image-copies': {
    uses: ['image.copies.set'],
    async run(world, guest) {
      const name = await someImage(world)
      await perhapsInMerge(world, guest)
      await world.type(`image pin ${name} --copies ${world.hosts.length}`)
      // A copy counts only when it is synced, so it outlives a power cut right after the command.
      await world.hill.cutPower()
      await world.hill.start()
      await world.reunite()
      for (const host of world.hosts) await world.type('image prune --yes', host)
      for (const host of world.harbour) await world.type(`image verify ${name}`, host)
      const found = await world.ask<LocationView[]>(guest.host, 'image.locations', { name })
      if (found.filter(({ holds }) => holds === 'all').length !== world.hosts.length)
        throw new Error(`a host lacks its copy of ${name}: ${JSON.stringify(found)}`)
      await world.type(`image unpin ${name}`)
      await checkImage(world, name)
    },
  },
  'image-remove': {
    uses: ['image.remove', 'image.prune'],
    async run(world, guest) {
      await someImage(world)
      await perhapsInMerge(world, guest)
      for (const name of world.dice.shuffle([...world.images.keys()]).slice(world.images.size > 1 ? 1 : 0))
        await removeImage(world, name)
      for (const host of world.harbour) await world.type('image prune --yes', host)
      for (const name of world.images.keys()) await checkImage(world, name)
      for (const each of world.guests) await each.check('after images were removed')
    },
  },
  prune: {
    uses: ['image.prune'],
    takes: 'either',
    async run(world, guest) {
      await perhapsInMerge(world, guest)
      await busily(world, guest, () => world.type('image prune --yes', guest.host))
      await guest.check('after a prune')
      await checkSnapshots(world, guest)
    },
  },
  'room-after-exports': {
    async run(world) {
      const host = world.dice.pick(world.harbour)
      const image = await importImage(world, host)
      await world.type('image prune --yes', host)
      const before = await host.usedMiB()
      const guest = await createVm(world, { host, image })
      const count = (guest.disks[0] as Stamps).length - MIB
      for (let round = 0; round < 6; round++) {
        await guest.write(noise({ disk: 0, sector: MIB, count }))
        await checkPoint(world, guest, undefined, guest.expected)
      }
      // Each export makes a point of all new data. There is room for the disk, an overlay, the newest point and an encrypted copy.
      const mostMiB = (4 * count) / MIB
      await patiently(`${guest.name} to take at most ${mostMiB} MiB after six exports`, async () => {
        await world.type('image prune --yes', host)
        return (await host.usedMiB()) - before <= mostMiB
      })
      await deleteGuest(world, guest)
    },
  },
  import: {
    uses: ['vm.export', 'image.import', 'vm.create'],
    async run(world, guest) {
      const folder = newExportFolder(world)
      const name = world.newName('vm')
      await makeRoom(world, guest)
      await perhapsInMerge(world, guest)
      const format = world.dice.pick(['raw', 'qcow2'])
      const expected = await capturing(world, guest, () =>
        world.type(`vm export ${guest.id} ${folder} --format ${format}`),
      )
      await world.type(`vm import ${folder} ${name}`)
      rmSync(folder, { recursive: true })
      const imported = await adopt(world, name, expected)
      for (const slot of imported.slots) await world.type(`image rm ${name}-disk${slot} --yes`)
    },
  },
  'volume-of-a-vm': {
    uses: ['volume.create', 'volume.delete', 'volume.undelete', 'volume.purge'],
    async run(world) {
      const volume = world.newName('volume')
      const mib = 2 * world.tier.mergeMiB
      await world.type(`volume create ${volume} --size ${mib}MiB`)
      let content: Uint32Array = new Uint32Array(mib * MIB)
      for (const host of world.dice.shuffle(world.harbour)) {
        const holder = await createVm(world, { host, image: await someImage(world) })
        await world.type(`vm set ${holder.id} --volume ${volume}`)
        await world.type(`vm restart ${holder.id}`)
        await holder.check(`with ${volume}`, exactly([...holder.disks, content]))
        await holder.write(noise({ disk: 1, sector: MIB + world.dice.below(MIB), count: (mib - 3) * MIB }))
        await perhapsInMerge(world, holder)
        content = holder.disks[1] as Uint32Array
        await deleteGuest(world, holder)
        await untilFree(world, volume)
        await world.type(`volume delete ${volume} --yes`)
        await world.type('image prune --yes', host)
        await world.type(`volume undelete ${volume}`)
      }
      await world.type(`volume delete ${volume} --yes`)
      await world.type(`volume purge ${volume} --yes`)
    },
  },
  'volume-of-a-container': {
    uses: ['vm.exec'],
    takes: 'container',
    async run(world, guest) {
      const { name } = (await volumesOf(world)).find(({ state }) => state === 'attached') ?? { name: '' }
      await mergeUntil(world, guest, 'merged')
      await perhapsInMerge(world, guest)
      const { expected } = guest
      await deleteGuest(world, guest)
      await untilFree(world, name)
      await world.type('image prune --yes', guest.host)
      await createContainer(world, world.dice.pick(world.harbour), { name, expected })
    },
  },
}
