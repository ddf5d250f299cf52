/**
 * Steps in which a guest writes, and meets a fault, while its disks are still coming from the hill over a slow link.
 *
 * The guest has to be paused for missing data, and must see no error.
 */
import { checkWithQemuImg } from '../exports.ts'
import { Guest } from '../guest.ts'
import { checkAll, importImage, makeRoom } from '../guests.ts'
import type { Host } from '../host.ts'
import { mergeUntil, writeForMerge } from '../merges.ts'
import { patiently } from '../patience.ts'
import { dataMiB, MIB, resized } from '../sectors.ts'
import { whyFailed, type World } from '../world.ts'
import { drawWrite } from '../writes.ts'
import { replicate, unprotect } from './standbys.ts'
import type { Steps } from './step.ts'

/** The download is slowed so that it would take this long, if the data could not be compressed. */
const DOWNLOAD_SECONDS = 240

const FAULTS: Readonly<Record<string, (world: World, guest: Guest) => Promise<void>>> = {
  peer: (_, { host }) => host.stopPeer('SIGKILL'),
  server: async (_, { host }) => host.killBaseProcesses(),
  async power(_, { host }) {
    await host.cutPower()
  },
  async holder(world, guest) {
    await world.hill.stopPeer('SIGKILL')
    const reading = guest.check('across a pause for data')
    await guest.until('to wait for data', ({ why }) => why === 'waiting for data')
    await world.hill.start()
    await world.hill.slowDown(undefined)
    await reading
  },
}

const slowHill = (world: World, mib: number): Promise<void> =>
  world.hill.slowDown(Math.max(256, (mib * 8_192) / DOWNLOAD_SECONDS))

/** Lets an incomplete guest write as much as causes a merge, strikes, and then compares its disks until after a merge. */
async function liveIncomplete(world: World, guest: Guest, host: Host): Promise<void> {
  await guest.until(
    `to run early at ${host.name}`,
    (view) => view.host === host.name && view.state === 'running',
  )
  await writeForMerge(world, guest)
  const refused = await world.attempt(`vm snapshot create ${guest.id} early`, host)
  if (!/has started early/.test(refused.err + refused.out))
    throw new Error(`a snapshot of an incomplete VM ends with ${whyFailed(refused)}`)
  const [name, strike] = world.dice.pick(Object.entries(FAULTS))
  world.note(`the lab strikes the incomplete ${guest.name}: ${name}`)
  await strike(world, guest)
  await host.start()
  await guest.running()
  await guest.write(drawWrite(world.dice, guest.disks, 0.5))
  await world.hill.slowDown(undefined)
  await guest.check(`after a fault (${name}) while it was incomplete`)
  await guest.until('to be complete', ({ incomplete }) => incomplete === undefined)
  await mergeUntil(world, guest, 'merged')
  await world.reunite()
  await checkAll(world, 'after an early start')
  await world.type(`vm stop ${guest.id} --kill`, host)
  await checkWithQemuImg(world, guest)
  await world.type(`vm start ${guest.id}`, host)
}

export const EARLY_STEPS: Steps = {
  'early-create': {
    uses: ['vm.create'],
    async run(world, other) {
      const { dice, hill, images, tier } = world
      const host = dice.pick(world.harbour)
      await makeRoom(world, other)
      const image = await importImage(world, hill, 3 * tier.mergeMiB)
      const stamps = resized(images.get(image), 4 * tier.mergeMiB * MIB)
      images.delete(image)
      await slowHill(world, dataMiB([stamps]))
      const name = world.newName('vm')
      const disk = `--image ${image} --disk-size ${4 * tier.mergeMiB}MiB --pool ${dice.pick(['default', 'bulk'])}`
      await world.type(`vm create ${name} ${disk} --memory 32MiB --host ${host.name} --early`, host)
      // Only its promise to the new host keeps the image on the hill from here on.
      await world.type(`image rm ${image} --yes`, hill)
      await world.type('image prune --force --yes', hill)
      const find = async () => (await world.views(host)).find((each) => each.name === name)
      await patiently(`${name} to be listed`, async () => (await find()) !== undefined)
      const guest = new Guest(world, (await find())!)
      guest.slots = [0]
      guest.history.settle([stamps], Date.now())
      world.guests.push(guest)
      await liveIncomplete(world, guest, host)
    },
  },
  'early-takeover': {
    uses: ['vm.failover'],
    async run(world, guest) {
      const next = world.partnerOf(guest.host)
      await replicate(world, guest, world.hill)
      // The new host may have older disks of the VM, so the guest writes data that only the replica will have.
      await writeForMerge(world, guest)
      const sinceMs = Date.now()
      await guest.until(
        'to have a replica of all its writes',
        ({ safeAt }) => Date.parse(safeAt ?? '') > sinceMs,
      )
      await guest.host.cutPower()
      await slowHill(world, world.tier.mergeMiB)
      await world.type(`vm failover ${guest.id} --to ${next.name} --force --early --yes`, next)
      await liveIncomplete(world, guest, next)
      await unprotect(world, guest)
    },
  },
}
