/** Makes and deletes the images, VMs and containers of a run, and puts them where a step needs them. */
import { existsSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { VmView } from '../../../node/rpc/views.ts'
import { random } from '../../../simulator/random.ts'
import { must } from '../../e2e/support.ts'
import { busyboxImage } from '../../lab/container-images.ts'
import { VOLUME_FILE, VOLUME_PATH } from './console.ts'
import type { FileSystem } from './drive.ts'
import { Guest } from './guest.ts'
import { buildContainerProgram } from './guest/programs.ts'
import { exactly, type Expected } from './history.ts'
import type { Host, Pool } from './host.ts'
import { patiently } from './patience.ts'
import { MIB, resized, SECTOR_BYTES, writeRaw } from './sectors.ts'
import type { World } from './world.ts'
import { drawImage, drawWrite } from './writes.ts'

/** More VMs would only make each fault slower to check. */
const VMS_MAX = 3
const CONTAINER_IMAGE = 'box'

export type Volume = { readonly name: string; readonly state: string; readonly holder: unknown }

export async function importImage(
  world: World,
  at?: Host,
  mib = world.tier.mergeMiB * (0.25 + 1.25 * world.dice()),
): Promise<string> {
  const name = world.newName('image')
  const stamps = drawImage(world.dice, mib)
  const path = world.path('import.raw')
  writeRaw(path, stamps, world.bootProgram)
  await world.type(`image import ${name} ${path} --format raw`, at)
  rmSync(path)
  world.images.set(name, stamps)
  return name
}

export async function removeImage(world: World, name: string): Promise<void> {
  await world.type(`image rm ${name} --yes`)
  world.images.delete(name)
}

/** A pool of a host of the harbour that has a fitting file system. */
export function somePlace(
  world: World,
  fits: (fileSystem: FileSystem) => boolean,
): { host: Host; pool: Pool } {
  const places = world.harbour.flatMap((host) =>
    (['default', 'bulk'] as const).map((pool) => ({ host, pool })),
  )
  return world.dice.pick(places.filter(({ host, pool }) => fits(host.drives[pool].fileSystem)))
}

/** A run with a NAS is slow, so all its new guests go there. */
const somePool = ({ dice }: World, { plan }: Host): Pool =>
  plan.hasNas ? 'bulk' : dice.pick(['default', 'bulk'])

type Wishes = { readonly host?: Host; readonly pool?: Pool; readonly image?: string }

/** Its disk is larger than its image, so that its guest writes past the end of its base. */
export async function createVm(world: World, wishes: Wishes = {}): Promise<Guest> {
  const { dice, images, tier } = world
  const { host = dice.pick(world.harbour), pool = somePool(world, host) } = wishes
  const image = wishes.image ?? (await importImage(world))
  const mib = Math.max(tier.mergeMiB * (3 + dice.below(2)), Math.ceil((images.get(image)?.length ?? 0) / MIB))
  const name = world.newName('vm')
  await world.type(
    `vm create ${name} --image ${image} --disk-size ${mib}MiB --memory 32MiB --host ${host.name} --pool ${pool}`,
  )
  return adopt(world, name, exactly([resized(images.get(image), mib * MIB)]))
}

/** Runs a container with a volume. @param volume One that exists, and what its file has to hold. */
export async function createContainer(
  world: World,
  host: Host,
  volume?: { name: string; expected: Expected },
): Promise<Guest> {
  const archive = world.path('box.raw')
  if (!existsSync(archive)) {
    const source = busyboxImage(archive, { change: (root) => buildContainerProgram(join(root, 'bin/obey')) })
    await world.type(`image import ${CONTAINER_IMAGE} ${source}`)
  }
  const name = world.newName('box')
  const sectors = 3 * world.tier.mergeMiB * MIB
  const volumeName = volume?.name ?? world.newName('volume')
  if (volume === undefined)
    await world.type(`volume create ${volumeName} --size ${4 * world.tier.mergeMiB + 32}MiB`)
  const place = `--host ${host.name} --pool ${somePool(world, host)}`
  await world.type(
    `run ${name} --image ${CONTAINER_IMAGE} --volume ${volumeName}:${VOLUME_PATH} --disk-size 64MiB --memory 256MiB --nic none ${place}`,
  )
  if (volume === undefined) {
    const script = `truncate -s ${sectors * SECTOR_BYTES} ${VOLUME_FILE} && sync -f ${VOLUME_FILE}`
    must(
      await world.mesh.godwit(host.peer, ['vm', 'exec', name, '--timeout', '5m', '--', 'sh', '-c', script]),
    )
  }
  return adopt(world, name, volume?.expected ?? exactly([new Uint32Array(sectors)]))
}

/** Adds a VM that a command has just made to the model, and compares what it reads. */
export async function adopt(world: World, name: string, expected: Expected, at?: Host): Promise<Guest> {
  let view: VmView | undefined
  await patiently(`${name} to be listed with a host`, async () => {
    view = (await world.views(at)).find((each) => each.name === name)
    return view !== undefined && view.host !== ''
  })
  const guest = new Guest(world, view as VmView)
  world.guests.push(guest)
  await guest.running()
  await guest.check('at its first start', expected)
  return guest
}

function forget(world: World, guest: Guest): void {
  world.guests.splice(world.guests.indexOf(guest), 1)
}

/** Its volumes stay. Without `--purge` so do its disks, until their room is needed. */
export async function deleteGuest(world: World, guest: Guest, flag = ' --purge'): Promise<void> {
  await world.type(`vm stop ${guest.id} --kill`, guest.host)
  await world.type(`vm delete ${guest.id}${flag} --yes`, guest.host)
  forget(world, guest)
}

export async function volumesOf(world: World): Promise<Volume[]> {
  return (await world.ask<{ volumes: Volume[] }>(world.harbour[0] as Host, 'volume.list')).volumes
}

/** Deletes VMs until `more` new ones fit. */
export async function makeRoom(world: World, keep: Guest, more = 1): Promise<void> {
  const others = world.guests.filter((guest) => guest !== keep && !guest.isContainer)
  for (const guest of world.dice.shuffle(others).slice(VMS_MAX - 1 - more)) await deleteGuest(world, guest)
}

export async function moveTo(world: World, guest: Guest, to: Host, mode = 'auto'): Promise<void> {
  await world.type(`vm move ${guest.id} --to ${to.name} --mode ${mode} --yes`, guest.host)
  await guest.until(`to run at ${to.name}`, ({ host, state }) => host === to.name && state === 'running')
}

export const poolOf = (guest: Guest): Pool | undefined => guest.host.folderOf(guest.id)?.pool

/** Gives a guest another pool in the way of the manual. */
export async function putInPool(world: World, guest: Guest, pool: Pool): Promise<void> {
  if (poolOf(guest) === pool) return
  await world.type(`vm set ${guest.id} --pool ${pool}`)
  await world.type(`vm restart ${guest.id}`)
  await guest.running()
  if (poolOf(guest) !== pool) throw new Error(`${guest.name} has restarted, and is not in the pool ${pool}`)
}

/** In most cases the guest writes and reads all the time while `work` is done. */
export async function busily<T>(world: World, guest: Guest, work: () => Promise<T>): Promise<T> {
  if (world.dice.chance(0.3)) return work()
  const dice = random(world.dice.below(2 ** 32), 'writes')
  const ended = new AbortController()
  const keepBusy = async (): Promise<void> => {
    for (let pauseMs = 30; !ended.signal.aborted; pauseMs = Math.min(1_000, pauseMs * 1.2)) {
      await (dice.chance(0.25)
        ? guest.check('during a command')
        : guest.write(drawWrite(dice, guest.disks, 0.5)))
      await sleep(pauseMs, undefined, { signal: ended.signal }).catch(() => {})
    }
  }
  const [result] = await Promise.all([work().finally(() => ended.abort()), keepBusy()])
  return result
}

/** Runs a command that takes the guest's disks at some moment while it runs. @returns What it has to have taken. */
export function capturing(world: World, guest: Guest, work: () => Promise<unknown>): Promise<Expected> {
  return busily(world, guest, async () => {
    const fromMs = Date.now()
    await work()
    return guest.history.between(fromMs, Date.now())
  })
}

/** Waits until all guests run, and compares what they read. */
export async function checkAll(world: World, when: string): Promise<void> {
  for (const guest of world.guests) {
    await guest.running()
    await guest.check(when)
  }
}
