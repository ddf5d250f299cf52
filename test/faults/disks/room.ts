/** The end of a run: all but one VM is deleted, and the room that the hosts use has to come back to about that VM's data. */
import { checkPoint } from './exports.ts'
import { createVm, deleteGuest, removeImage, volumesOf } from './guests.ts'
import type { Host } from './host.ts'
import { patiently } from './patience.ts'
import { dataMiB, MIB } from './sectors.ts'
import { deleteKept, untilFree } from './steps/images.ts'
import { pointsOf } from './steps/points.ts'
import { deleteReplicas, unprotect } from './steps/standbys.ts'
import type { World } from './world.ts'

/** For the index of the store, manifests, tables of overlays, and the image of the container. */
const SLACK_MIB = 8

/** @returns What the hosts use, as a sentence. */
export async function checkRoomComesBack(world: World): Promise<string> {
  const last = world.guests.find(({ isContainer }) => !isContainer) ?? (await createVm(world))
  for (const guest of world.guests.filter((each) => each !== last)) await deleteGuest(world, guest)
  for (const { name } of await volumesOf(world)) {
    await untilFree(world, name)
    await world.type(`volume delete ${name} --purge --yes`)
  }
  for (const name of world.images.keys()) await removeImage(world, name)
  await unprotect(world, last)
  for (const { snapshot } of await pointsOf(world, last))
    if (snapshot) await world.type(`vm snapshot delete ${last.id} ${snapshot} --yes`)
  for (const host of world.hosts) await deleteReplicas(world, host)

  const data = dataMiB(last.disks)
  // An encrypted store has the data a second time. The newest point of the VM stays, and may have a whole disk of earlier data.
  const dataCopies = last.host.plan.store === 'encrypted' ? 2 : 1
  const pointMiB = last.disks.reduce((sum, { length }) => sum + length / MIB, 0)
  const overlaysMiB = world.tier.mergeMiB * last.disks.length
  const allowedMiB = (host: Host): number =>
    SLACK_MIB + (host === last.host ? dataCopies * data + pointMiB + overlaysMiB : 0)
  const told: string[] = []
  for (const host of world.hosts) {
    let used = Infinity
    await patiently('room to come back', async () => {
      await deleteKept(world, host, ' --force')
      await world.type('image prune --force --yes', host)
      return (used = await host.usedMiB()) <= allowedMiB(host)
    }).catch((error: Error) => {
      throw new Error(
        `${error.message}: ${host.name} uses ${used} MiB, and all that is left is ${last.name} at ${last.host.name} with ${data.toFixed(0)} MiB`,
      )
    })
    told.push(`${host.name} ${used}`)
  }
  await last.check('when all else is deleted')
  await checkPoint(world, last, undefined, last.expected)
  return `a VM with ${data.toFixed(0)} MiB of data is left at ${last.host.name}; MiB in use: ${told.join(', ')}`
}
