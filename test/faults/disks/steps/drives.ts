/**
 * Faults of a host's drives: they fill up, are away, or are replaced by a copy.
 *
 * A guest that rewrites its data on a small disk has to go on by itself, except on Btrfs (docs/reference/known-limits.md).
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Drive } from '../drive.ts'
import { checkImage, checkSnapshots } from '../exports.ts'
import type { Guest } from '../guest.ts'
import {
  adopt,
  checkAll,
  createVm,
  deleteGuest,
  importImage,
  makeRoom,
  moveTo,
  putInPool,
  removeImage,
  somePlace,
} from '../guests.ts'
import type { Host, Pool } from '../host.ts'
import { mergeUntil, perhapsInMerge } from '../merges.ts'
import { patiently } from '../patience.ts'
import { MIB } from '../sectors.ts'
import type { World } from '../world.ts'
import { drawWrite, noise } from '../writes.ts'
import { someSnapshot, takeSnapshot } from './points.ts'
import { protect, unprotect } from './standbys.ts'
import type { Step, Steps } from './step.ts'

/** What a peer logs when its disk is full. */
const FULL = /DISK_FULL|ENOSPC|No space left/
/** The VM on a small disk has twice as much data as there is room beside it. */
const SMALL_DISK = { dataMiB: 40, freeMiB: 20 }

const guestsOf = (world: World, host: Host): Guest[] => world.guests.filter((guest) => guest.host === host)

/** Stops the guests of a host, does some work, and starts them again. They have no standbys meanwhile. */
async function withGuestsOff(world: World, host: Host, work: () => Promise<void>): Promise<void> {
  for (const guest of world.guests) if ((await guest.view())?.copy) await unprotect(world, guest)
  const guests = guestsOf(world, host)
  for (const { id } of guests) await world.type(`vm stop ${id} --kill`, host)
  await work()
  await world.reunite()
  for (const { id } of guests) await world.type(`vm start ${id}`, host)
}

/**
 * Unmounts the pool of a peer that runs, as soon as that has no file open there. The peer is held from then on, so that it does not
 * notice that the pool is away, as after a quick exchange of disks. @returns False if the peer keeps its files open.
 */
async function unmountUnderPeer(host: Host): Promise<boolean> {
  const { peer } = host
  for (let tries = 0; tries < 40; tries++) {
    peer.process?.kill('SIGSTOP')
    if (await host.unmount('bulk')) return true
    peer.process?.kill('SIGCONT')
    await sleep(500)
  }
  return false
}

const withLinks = (drive: Drive): Promise<void> => drive.replaceByCopy('cp -a')
/** `rsync -a` does the same. */
const withoutLinks = (drive: Drive): Promise<void> => drive.replaceByCopy('cp -a --no-preserve=links')

/** A copy has other inode numbers, and perhaps no hard links. Merges after it must change no other VM and no snapshot. */
const copied = (pool: Pool, copy: (drive: Drive) => Promise<void>): Step => ({
  async run(world, guest) {
    // A plain store has most to lose: it holds chunks in the files of disks, and its peer can run while a pool is exchanged.
    const plain = world.harbour.find(({ plan }) => plan.store === 'plain')
    if (plain !== undefined && plain !== guest.host && (pool === 'bulk' || world.dice.chance(0.5)))
      await moveTo(world, guest, plain)
    const { host } = guest
    await putInPool(world, guest, pool)
    await makeRoom(world, guest)
    await createVm(world, { host, pool, image: await importImage(world, host, 1.25 * world.tier.mergeMiB) })
    await mergeUntil(world, guest, 'merged')
    await takeSnapshot(world, guest)
    await perhapsInMerge(world, guest)
    await withGuestsOff(world, host, async () => {
      const drive = host.drives[pool]
      // A pool may be exchanged while its peer runs, unless that has files open there.
      if (pool === 'default' || host.plan.store === 'in its pool' || !(await unmountUnderPeer(host))) {
        await host.stopPeer('SIGTERM')
        await patiently(`${drive.folder} to be unused`, () => host.unmount(pool))
      }
      world.note(`the lab copies ${drive.folder} while its peer is ${host.isUp ? 'up' : 'down'}`)
      await copy(drive)
      host.peer.process?.kill('SIGCONT')
      if (pool === 'default') await world.type('peer replace --yes', host)
    })
    await checkAll(world, 'on a copied disk')
    for (const each of guestsOf(world, host)) {
      await mergeUntil(world, each, 'merged')
      await checkAll(world, `after ${each.name} was merged on a copied disk`)
    }
    for (const each of guestsOf(world, host)) await checkSnapshots(world, each)
    for (const name of world.images.keys()) await checkImage(world, name)
  },
})

/** Fills both drives of a host for some seconds while the guest writes. The write has to end once there is room again. */
async function fillUp(world: World, guest: Guest, host: Host): Promise<void> {
  const drives = Object.values(host.drives)
  const forMs = 1_000 + world.dice.below(5_000)
  world.causedErrors.add(FULL)
  // Filling takes longer than a merge, so most of it is done before, and the peer is held for the rest.
  await Promise.all(drives.map((drive) => drive.fill(8 * world.tier.mergeMiB + 0.02 * world.tier.driveMiB)))
  await perhapsInMerge(world, guest, host)
  host.peer.process?.kill('SIGSTOP')
  await Promise.all(drives.map((drive) => drive.fill(0)))
  host.peer.process?.kill('SIGCONT')
  const giveBack = async (): Promise<void> => {
    await sleep(forMs)
    await Promise.all(drives.map((drive) => drive.giveRoomBack()))
  }
  await Promise.all([guest.write(drawWrite(world.dice, guest.disks, world.tier.mergeMiB)), giveBack()])
  await checkAll(world, `after the disks of ${host.name} were full`)
  await checkSnapshots(world, guest)
}

/** A real guest can fill a disk between two looks of its peer. An emulated one is slower, so the peer is stopped for up to 5 s. */
async function holdPeerUntilFull({ peer }: Host, drive: Drive): Promise<void> {
  peer.process?.kill('SIGSTOP')
  for (let looks = 0; looks < 100 && drive.freeMiB > 1; looks++) await sleep(50)
  peer.process?.kill('SIGCONT')
}

export const DRIVE_STEPS: Steps = {
  'full-disk': { run: (world, guest) => fillUp(world, guest, guest.host) },
  'full-disk-of-standby': {
    run: async (world, guest) => fillUp(world, guest, await protect(world, guest, 'manual')),
  },
  'small-disk': {
    async run(world) {
      // Btrfs gives the room of a merge back late, which is a known limit.
      const { host, pool } = somePlace(world, (fileSystem) => fileSystem !== 'btrfs')
      const image = await importImage(world, host, SMALL_DISK.dataMiB)
      const guest = await createVm(world, { host, pool, image })
      await removeImage(world, image)
      await world.type('image prune --yes', host)
      world.causedErrors.add(FULL)
      await host.drives[pool].fill(SMALL_DISK.freeMiB)
      // Nobody makes room: the guest goes on because its merges free what it has overwritten.
      const rewriting = guest.write(noise({ disk: 0, sector: MIB, count: SMALL_DISK.dataMiB * MIB }))
      await Promise.all([rewriting, holdPeerUntilFull(host, host.drives[pool])])
      await guest.check(
        `after it has rewritten its data on a small disk with ${host.drives[pool].fileSystem}`,
      )
      await host.drives[pool].giveRoomBack()
      await deleteGuest(world, guest)
    },
  },
  'pool-copied': copied('bulk', withLinks),
  'pool-copied-without-links': copied('bulk', withoutLinks),
  'pool-copied-with-exchanged-inodes': copied('bulk', (drive) => drive.exchangeInodes()),
  'data-folder-copied': {
    run: (world, guest) => copied('default', world.dice.pick([withLinks, withoutLinks])).run(world, guest),
  },
  'pool-away': {
    async run(world) {
      const host = world.dice.pick(world.harbour.filter(({ plan }) => plan.store !== 'in its pool'))
      const guest = await createVm(world, { host, pool: 'default' })
      await mergeUntil(world, guest, 'merged')
      const [snapshot, expected] = await someSnapshot(world, guest)
      const name = world.newName('vm')
      await world.type(`vm copy ${guest.id} ${name} --point ${snapshot}`, host)
      const twin = await adopt(world, name, expected)
      if (twin.host !== host) await moveTo(world, twin, host)
      await putInPool(world, twin, 'bulk')
      await mergeUntil(world, guest, 'merged')
      await world.type('image prune --yes', host)
      await withGuestsOff(world, host, async () => {
        await host.stopPeer('SIGTERM')
        await patiently(`the pool of ${host.name} to be unused`, () => host.unmount('bulk'))
        await world.reunite()
        // The snapshot belongs to a VM in the data folder, so it must not need the pool of its clone.
        await checkSnapshots(world, guest)
        await host.stopPeer('SIGTERM')
        await host.drives.bulk.mount()
      })
      await checkAll(world, 'after a pool was away')
      for (const each of [twin, guest]) await deleteGuest(world, each)
    },
  },
}
