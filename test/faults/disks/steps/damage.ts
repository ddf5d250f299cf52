/**
 * Bad sectors in the base file of a VM. A disk may hand a guest wrong bytes, and no peer can prevent that. But the damage must stay
 * in that sector's chunk, be reported, and never be exported as if it were data. Each step has a VM of its own, and deletes it.
 */
import { existsSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { ownName } from '../../../../node/drivers/qemu/disks/files/layers.ts'
import { flipByte } from '../drive.ts'
import { checkSnapshots, newExportFolder, readExport } from '../exports.ts'
import type { Guest } from '../guest.ts'
import { checkAll, createVm, deleteGuest, importImage, removeImage, somePlace } from '../guests.ts'
import { differences } from '../history.ts'
import { type Host, layersIn, type Pool } from '../host.ts'
import { patiently } from '../patience.ts'
import { MIB, readRaw, SECTOR_BYTES, type Stamps } from '../sectors.ts'
import { whyFailed, type World } from '../world.ts'
import { CHUNK, noise } from '../writes.ts'
import { takeSnapshot } from './points.ts'
import { deleteReplicas, unprotect } from './standbys.ts'
import type { Steps } from './step.ts'

/** What a peer logs when it finds damage. */
const DAMAGED = /damaged|EIO|DATA_CORRUPT/
/** The exit status of an export that has skipped blocks. */
const EXIT_PARTIAL = 7

type Victim = { readonly guest: Guest; readonly base: string; readonly sector: number }
type Skipped = { readonly disk: number; readonly offset: number; readonly length: number }

/** A VM with a snapshot, and a sector that it has written since and that has been merged into its base. */
async function newVictim(world: World, host: Host, pool: Pool): Promise<Victim> {
  const image = await importImage(world, host)
  const guest = await createVm(world, { host, pool, image })
  await removeImage(world, image)
  await takeSnapshot(world, guest)
  await guest.write(noise({ disk: 0, sector: MIB, count: (guest.disks[0] as Stamps).length - MIB }))
  const sector = MIB + world.dice.below(2 * MIB)
  let base = ''
  await patiently(`a merge of ${guest.name}`, () => {
    const folder = host.folderOf(guest.id)
    const [layers] = layersIn(folder)
    base = join(folder?.path ?? '', ownName(0, layers?.own ?? 0))
    return (
      layers?.state === 'merged' && existsSync(base) && readRaw(base)[sector] === guest.disks[0]?.[sector]
    )
  })
  world.causedErrors.add(DAMAGED)
  return { guest, base, sector }
}

async function checkDamageStaysLocal(world: World, { guest, sector }: Victim): Promise<void> {
  const folder = newExportFolder(world)
  const line = `vm export ${guest.id} ${folder} --format raw`
  // An encrypted store has the chunk a second time, so there the export succeeds.
  if ((await world.attempt(line, guest.host)).code === 0) {
    world.compare(
      `the export of ${guest.name} with a bad sector`,
      guest.expected,
      await readExport(world, guest, folder),
    )
  } else {
    rmSync(folder, { recursive: true, force: true })
    await patiently(`status to name ${guest.name} as damaged`, async () =>
      (await world.ask<object[]>(guest.host, 'problems'))
        .map((problem) => JSON.stringify(problem))
        .some((text) => DAMAGED.test(text) && text.includes(guest.name)),
    )
    const ran = await world.attempt(`${line} --skip-damaged`, guest.host)
    if (ran.code !== EXIT_PARTIAL) throw new Error(`${line} --skip-damaged has ended with ${whyFailed(ran)}`)
    const { damaged } = (JSON.parse(ran.out) as { item: { damaged: Skipped[] } }).item
    checkSkipped(guest, sector, damaged, await readExport(world, guest, folder))
  }
  await checkSnapshots(world, guest)
  await deleteGuest(world, guest)
  await checkAll(world, 'beside a bad sector')
}

/** The export differs from the model only where it says so, and that is within the chunk of the bad sector. */
function checkSkipped(guest: Guest, bad: number, skipped: readonly Skipped[], found: Stamps[]): void {
  const right = (guest.disks[0] as Stamps).slice()
  const chunk = bad - (bad % CHUNK)
  for (const { length, offset } of skipped) {
    const from = offset / SECTOR_BYTES
    const to = (offset + length) / SECTOR_BYTES
    if (from < chunk || to > chunk + CHUNK)
      throw new Error(`sector ${bad} is bad, but the export has skipped ${from} to ${to}`)
    right.fill(0, from, to)
  }
  const [wrong] = differences([right], found)
  if (wrong !== undefined)
    throw new Error(`wrong data in an export that skips damage: ${JSON.stringify(wrong)} is not listed`)
}

export const DAMAGE_STEPS: Steps = {
  'flipped-byte': {
    async run(world) {
      const victim = await newVictim(
        world,
        world.dice.pick(world.harbour),
        world.dice.pick(['default', 'bulk']),
      )
      await flipByte(victim.base, victim.sector * SECTOR_BYTES + world.dice.below(SECTOR_BYTES))
      await checkDamageStaysLocal(world, victim)
    },
  },
  'unreadable-sector': {
    async run(world) {
      const { host, pool } = somePlace(world, (fileSystem) => fileSystem === 'btrfs')
      const victim = await newVictim(world, host, pool)
      await host.drives[pool].breakBlock(victim.base, victim.sector * SECTOR_BYTES)
      await checkDamageStaysLocal(world, victim)
    },
  },
  'flipped-byte-with-replica': {
    async run(world) {
      // The base of an encrypted store is not where the store has its chunks, so nothing mends it.
      const host = world.dice.pick(world.harbour.filter(({ plan }) => plan.store !== 'encrypted'))
      const { base, guest, sector } = await newVictim(world, host, world.dice.pick(['default', 'bulk']))
      const holder = world.partnerOf(host)
      const sinceMs = Date.now()
      await world.type(`vm protect ${guest.id} --replica ${holder.name} --rpo 15s --keep 1m --yes`)
      await guest.until('to have a replica', ({ safeAt }) => Date.parse(safeAt ?? '') > sinceMs)
      await flipByte(base, sector * SECTOR_BYTES)
      // The first export finds the damage, and may fail before the chunk has come from the holder.
      await patiently(`the base of ${guest.name} to be mended`, async () => {
        const folder = newExportFolder(world)
        if ((await world.attempt(`vm export ${guest.id} ${folder} --format raw`, host)).code !== 0)
          return false
        world.compare(`the export of ${guest.name}`, guest.expected, await readExport(world, guest, folder))
        return readRaw(base)[sector] === guest.disks[0]?.[sector]
      })
      await guest.check('after its base was mended')
      await unprotect(world, guest)
      await deleteGuest(world, guest)
      await deleteReplicas(world, holder)
    },
  },
}
