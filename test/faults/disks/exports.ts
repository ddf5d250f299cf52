/** Gets disks out of the mesh, with `vm export` or with `qemu-img` alone, and compares every byte. */
import { readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { shell } from './drive.ts'
import type { Guest } from './guest.ts'
import { capturing } from './guests.ts'
import { exactly, type Expected } from './history.ts'
import { layersIn } from './host.ts'
import { readRaw, type Stamps } from './sectors.ts'
import type { World } from './world.ts'

/** The disks of a container are its image, what it writes elsewhere, and its volume. */
const VOLUME_SLOT = 2

export const newExportFolder = (world: World): string => world.path(`${world.newName('export')}.raw`)

/** Reads the raw disks in a folder, and deletes it. Of a container it reads the file in its volume. */
export async function readExport(world: World, guest: Guest, folder: string): Promise<Stamps[]> {
  const files = readdirSync(folder).filter((name) => /^disk\d\.raw$/.test(name))
  const found = guest.isContainer
    ? [await readVolume(join(folder, `disk${VOLUME_SLOT}.raw`))]
    : files
        .sort()
        .map((name, index) => readRaw(join(folder, name), index === 0 ? world.bootProgram : undefined))
  rmSync(folder, { recursive: true })
  return found
}

async function readVolume(path: string): Promise<Stamps> {
  // The first run replays the journal. The second fails if the file system is not whole after that.
  await shell(
    `e2fsck -p -E journal_only ${path} || [ $? = 1 ]`,
    `e2fsck -fn ${path} >&2`,
    `debugfs -R 'dump /files/disk ${path}.file' ${path}`,
  )
  return readRaw(`${path}.file`)
}

/** Exports the guest's disks as they are now. */
export async function checkExport(world: World, guest: Guest): Promise<void> {
  const folder = newExportFolder(world)
  const at = world.dice.pick([guest.host, ...world.hosts])
  const expected = await capturing(world, guest, () =>
    world.type(`vm export ${guest.id} ${folder} --format raw`, at),
  )
  world.compare(`the export of ${guest.name}`, expected, await readExport(world, guest, folder))
}

/** @param point Undefined for the present disks of a guest that does not write. */
export async function checkPoint(
  world: World,
  guest: Guest,
  point: string | undefined,
  expected: Expected,
  at = guest.host,
): Promise<Stamps[]> {
  const folder = newExportFolder(world)
  await world.type(
    `vm export ${guest.id} ${folder} --format raw${point === undefined ? '' : ` --point ${point}`}`,
    at,
  )
  const found = await readExport(world, guest, folder)
  world.compare(`the export of ${point ?? 'the disks'} of ${guest.name}`, expected, found)
  return found
}

/** A snapshot that was read once has to hold exactly the same from then on. */
export async function checkSnapshots(world: World, guest: Guest): Promise<void> {
  for (const [name, expected] of guest.snapshots)
    guest.snapshots.set(name, exactly(await checkPoint(world, guest, name, expected)))
}

export async function checkImage(world: World, name: string): Promise<void> {
  const path = world.path('image.raw')
  await world.type(`image export ${name} ${path}`)
  world.compare(name, exactly([world.images.get(name) as Stamps]), [readRaw(path, world.bootProgram)])
  rmSync(path)
}

/** Reads the disks of a guest whose host has crashed, as the manual tells an operator who has nothing but `qemu-img`. */
export async function checkWithQemuImg(world: World, guest: Guest): Promise<void> {
  const from = guest.host.folderOf(guest.id)
  const folder = newExportFolder(world)
  if (from === undefined) throw new Error(`${guest.host.name} has no disks of ${guest.name}`)
  const conversions = layersIn(from).map((layers, slot) => {
    // A crash in the middle of a freeze leaves the top overlay under its second name only.
    const top = layers?.state === 'frozen' ? `disk${slot}.${layers.number + 1}.qcow2` : `disk${slot}.qcow2`
    return `qemu-img convert -U -O raw ${join(from.path, top)} ${folder}/disk${slot}.raw`
  })
  await shell(`mkdir ${folder}`, ...conversions)
  world.compare(
    `what qemu-img reads of ${guest.name}`,
    guest.expected,
    await readExport(world, guest, folder),
  )
}
