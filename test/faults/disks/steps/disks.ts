/** Steps in the life of one VM on one host: it writes, is merged, restarts, and gets other disks or another pool. */
import { checkExport, checkPoint, checkSnapshots } from '../exports.ts'
import type { Guest } from '../guest.ts'
import { busily, createVm, deleteGuest, importImage, makeRoom, poolOf, putInPool } from '../guests.ts'
import { exactly } from '../history.ts'
import { perhapsInMerge, readThroughMerge } from '../merges.ts'
import { type Disks, MIB, resized } from '../sectors.ts'
import type { World } from '../world.ts'
import { drawPlace, drawWrite } from '../writes.ts'
import type { Steps } from './step.ts'

/** Each removed disk keeps its number, and the guest knows eight. */
const SLOTS = 8

export const DISK_STEPS: Steps = {
  write: {
    cards: 2,
    takes: 'either',
    async run(world, guest) {
      const { dice, tier } = world
      await perhapsInMerge(world, guest)
      for (let count = 0; count < 4; count++)
        await guest.write(drawWrite(dice, guest.disks, dice.pick([0.1, 1, tier.mergeMiB])))
      await guest.check('after some writes')
    },
  },
  trim: {
    cards: 2,
    takes: 'either',
    async run(world, guest) {
      await perhapsInMerge(world, guest)
      await guest.write({ kind: 'trim', ...drawPlace(world.dice, guest.disks, 3 * world.tier.mergeMiB) })
      await guest.check('after a trim')
    },
  },
  'read-in-merge': { takes: 'either', run: readThroughMerge },
  create: {
    uses: ['vm.create', 'image.import'],
    async run(world, guest) {
      await makeRoom(world, guest)
      const shared = world.images.size > 0 && world.dice.chance(0.4)
      const image = shared ? { image: world.dice.pick([...world.images.keys()]) } : {}
      await perhapsInMerge(world, guest)
      await readThroughMerge(world, await createVm(world, image))
    },
  },
  delete: {
    uses: ['vm.delete', 'vm.purge'],
    async run(world, guest) {
      await perhapsInMerge(world, guest)
      const isKept = world.dice.chance(0.5) || !world.tally.methods.has('vm.purge')
      await deleteGuest(world, guest, isKept ? '' : ' --purge')
      if (isKept) await world.type(`vm purge ${guest.id} --yes`, guest.host)
      if (guest.host.folderOf(guest.id) !== undefined)
        throw new Error(`${guest.name} is purged, and has disks`)
      await world.type('image prune --yes', guest.host)
      // They may have shared data with it.
      for (const other of world.guests) {
        await other.check(`after ${guest.name} was deleted`)
        await checkSnapshots(world, other)
      }
    },
  },
  undelete: {
    uses: ['vm.undelete'],
    takes: 'either',
    async run(world, guest) {
      await perhapsInMerge(world, guest)
      await world.type(`vm stop ${guest.id} --kill`, guest.host)
      await world.type(`vm delete ${guest.id} --yes`, guest.host)
      // Nothing that the deleted VM needs may count as unused.
      await world.type('image prune --yes', guest.host)
      await world.type(`vm undelete ${guest.id}`, guest.host)
      await world.type(`vm start ${guest.id}`, guest.host)
      await guest.running()
      await guest.check('after it was undeleted')
      await checkSnapshots(world, guest)
    },
  },
  export: {
    uses: ['vm.export'],
    cards: 2,
    takes: 'either',
    async run(world, guest) {
      await perhapsInMerge(world, guest)
      await checkExport(world, guest)
    },
  },
  'stop-and-start': {
    uses: ['vm.stop', 'vm.start'],
    takes: 'either',
    async run(world, guest) {
      await perhapsInMerge(world, guest)
      await world.type(`vm stop ${guest.id}${world.dice.pick(['', ' --kill'])}`)
      await checkPoint(world, guest, undefined, guest.expected)
      await world.type(`vm start ${guest.id}`)
      await guest.check('after a start')
    },
  },
  pause: {
    uses: ['vm.pause', 'vm.resume', 'vm.reset'],
    async run(world, guest) {
      await perhapsInMerge(world, guest)
      await world.type(`vm pause ${guest.id}`)
      await checkPoint(world, guest, undefined, guest.expected)
      await world.type(`vm resume ${guest.id}`)
      await busily(world, guest, () => world.type(`vm reset ${guest.id}`))
      await guest.check('after a pause and a reset')
    },
  },
  grow: {
    uses: ['vm.set', 'vm.plug'],
    async run(world, guest) {
      const disk = world.dice.below(guest.disks.length)
      const mib =
        Math.ceil((guest.disks[disk]?.length ?? 0) / MIB) + 1 + world.dice.below(world.tier.mergeMiB)
      await change(world, guest, `--disk-size ${guest.slots[disk]}=${mib}MiB --now`, (disks) =>
        disks.with(disk, resized(disks[disk], mib * MIB)),
      )
      await readThroughMerge(world, guest)
    },
  },
  'add-or-remove-disk': {
    uses: ['vm.set'],
    cards: 2,
    async run(world, guest) {
      const last = guest.slots.at(-1) ?? 0
      if (last > 0 && last < SLOTS - 1)
        return change(world, guest, `--remove-disk ${last} --yes`, (disks) => disks.slice(0, -1))
      const mib = 2 * world.tier.mergeMiB
      const flags = last > 0 ? '--memory 32MiB' : `--add-disk ${mib}MiB${world.dice.pick(['', ' --now'])}`
      await change(world, guest, flags, (disks) =>
        last > 0 ? disks : [...disks, new Uint32Array(mib * MIB)],
      )
    },
  },
  eject: {
    uses: ['vm.set', 'vm.plug'],
    // The step has a VM of its own, because the other steps expect no CD-ROM drive.
    async run(world, other) {
      await makeRoom(world, other)
      const guest = await createVm(world)
      const first = await importImage(world)
      const second = world.dice.pick([...world.images.keys()])
      await change(world, guest, `--cdrom ${first}`, (disks) => disks)
      for (const flags of ['--eject --now', `--cdrom ${second} --now`]) {
        await change(world, guest, flags, (disks) => disks)
        await checkExport(world, guest)
      }
      await deleteGuest(world, guest)
    },
  },
  'change-pool': {
    uses: ['vm.set', 'vm.restart'],
    takes: 'either',
    async run(world, guest) {
      await perhapsInMerge(world, guest)
      await busily(world, guest, () => putInPool(world, guest, poolOf(guest) === 'bulk' ? 'default' : 'bulk'))
      await guest.check('in another pool')
    },
  },
}

/** Changes the disks of a VM: at once if the flags end with `--now`, else by a restart. */
async function change(
  world: World,
  guest: Guest,
  flags: string,
  changed: (disks: Disks) => Disks,
): Promise<void> {
  await perhapsInMerge(world, guest)
  const expected = exactly(changed(guest.disks))
  await world.type(`vm set ${guest.id} ${flags}`)
  if (!flags.endsWith('--now')) await world.type(`vm restart ${guest.id}`)
  await guest.check(`after vm set ${flags}`, expected)
}
