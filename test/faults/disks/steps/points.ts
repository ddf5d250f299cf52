/**
 * Steps with recovery points on a VM's own host: snapshots, history, restores and clones.
 *
 * Deleting a clone must harm no snapshot.
 */
import { checkPoint, checkSnapshots } from '../exports.ts'
import type { Guest } from '../guest.ts'
import { adopt, capturing, createVm, deleteGuest, makeRoom, moveTo, poolOf, putInPool } from '../guests.ts'
import { exactly, type Expected } from '../history.ts'
import { mergeUntil, perhapsInMerge } from '../merges.ts'
import { patiently } from '../patience.ts'
import type { World } from '../world.ts'
import type { Steps } from './step.ts'

const SNAPSHOTS_MAX = 3

export type Point = {
  readonly id: string
  readonly at: string
  readonly cause: string
  readonly snapshot?: string | null
  readonly hasDeltas?: true
  readonly holders: readonly string[]
}

export const pointsOf = async (world: World, guest: Guest): Promise<Point[]> =>
  (await world.ask<{ points: Point[] }>(guest.host, 'point.list', { name: guest.id })).points

export async function takeSnapshot(world: World, guest: Guest, flags = ''): Promise<string> {
  const name = world.newName('snap')
  guest.snapshots.set(
    name,
    await capturing(world, guest, () => world.type(`vm snapshot create ${guest.id} ${name}${flags}`)),
  )
  for (const oldest of [...guest.snapshots.keys()].slice(0, -SNAPSHOTS_MAX))
    await deleteSnapshot(world, guest, oldest)
  return name
}

async function deleteSnapshot(world: World, guest: Guest, name: string): Promise<void> {
  await world.type(`vm snapshot delete ${guest.id} ${name} --yes`)
  guest.snapshots.delete(name)
}

/** One of the guest's snapshots, or a new one. */
export async function someSnapshot(world: World, guest: Guest): Promise<[string, Expected]> {
  if (guest.snapshots.size === 0) await takeSnapshot(world, guest)
  return world.dice.pick([...guest.snapshots])
}

/** Runs a command that takes the guest back, and adds the snapshot that it makes of the state before to the model. */
export async function restore(world: World, guest: Guest, line: string, expected: Expected): Promise<void> {
  const known = new Set((await pointsOf(world, guest)).map(({ id }) => id))
  await perhapsInMerge(world, guest)
  const before = guest.expected
  await world.type(line, guest.host)
  await guest.running()
  await guest.check(`after ${line}`, expected)
  const made = (await pointsOf(world, guest)).find(
    ({ id, snapshot }) => !known.has(id) && snapshot?.startsWith('before-'),
  )
  if (!made?.snapshot) throw new Error(`${line} has made no snapshot of the state before it`)
  await checkPoint(world, guest, made.snapshot, before)
  await deleteSnapshot(world, guest, made.snapshot)
}

async function clone(world: World, guest: Guest): Promise<Guest> {
  await makeRoom(world, guest)
  const name = world.newName('vm')
  const snapshot = world.dice.chance(0.5) ? await someSnapshot(world, guest) : undefined
  await perhapsInMerge(world, guest)
  const line = `vm copy ${guest.id} ${name}${snapshot ? ` --point ${snapshot[0]}` : ''}`
  const present = await capturing(world, guest, () => world.type(line))
  return adopt(world, name, snapshot?.[1] ?? present)
}

export const POINT_STEPS: Steps = {
  snapshot: {
    uses: ['vm.snapshot'],
    cards: 3,
    takes: 'either',
    async run(world, guest) {
      await perhapsInMerge(world, guest)
      await takeSnapshot(world, guest)
    },
  },
  'snapshot-export': {
    uses: ['point.export'],
    cards: 2,
    takes: 'either',
    async run(world, guest) {
      await someSnapshot(world, guest)
      await perhapsInMerge(world, guest)
      await checkSnapshots(world, guest)
    },
  },
  'snapshot-delete': {
    uses: ['vm.snapshot.delete'],
    async run(world, guest) {
      const [name] = await someSnapshot(world, guest)
      await perhapsInMerge(world, guest)
      await deleteSnapshot(world, guest, name)
      await world.type('image prune --yes', guest.host)
      await checkSnapshots(world, guest)
    },
  },
  'snapshot-together': {
    uses: ['vm.snapshot.group'],
    async run(world, guest) {
      const other = world.guests.find((each) => each !== guest) ?? (await createVm(world))
      const name = world.newName('snap')
      await perhapsInMerge(world, guest)
      const line = `vm snapshot create ${guest.name},${other.name} ${name}`
      guest.snapshots.set(name, await capturing(world, guest, () => world.type(line)))
      other.snapshots.set(name, other.expected)
    },
  },
  'snapshot-with-memory': {
    async run(world, guest) {
      await perhapsInMerge(world, guest)
      const name = await takeSnapshot(world, guest, ' --memory')
      await mergeUntil(world, guest, 'taken')
      await restore(
        world,
        guest,
        `vm snapshot restore ${guest.id} ${name} --yes`,
        guest.snapshots.get(name) as Expected,
      )
    },
  },
  restore: {
    uses: ['vm.restore'],
    takes: 'either',
    async run(world, guest) {
      const [name, expected] = await someSnapshot(world, guest)
      await restore(world, guest, `vm snapshot restore ${guest.id} ${name} --no-memory --yes`, expected)
    },
  },
  history: {
    uses: ['vm.protect'],
    async run(world, guest) {
      const sinceMs = Date.now()
      const scheduled = async (): Promise<Point[]> =>
        (await pointsOf(world, guest)).filter(
          ({ at, cause }) => cause === 'schedule' && Date.parse(at) >= sinceMs,
        )
      await perhapsInMerge(world, guest)
      await world.type(`vm protect ${guest.id} --every 10s --keep 1m --yes`)
      await capturing(world, guest, () =>
        patiently(`a point of ${guest.name}`, async () => (await scheduled()).length > 0),
      )
      await mergeUntil(world, guest, 'merged')
      for (const { at, id } of (await scheduled()).slice(-2))
        await checkPoint(world, guest, id, guest.history.between(Date.parse(at)))
    },
  },
  clone: {
    uses: ['vm.copy'],
    async run(world, guest) {
      // Both have the same base, which neither merge may change for the other.
      const twin = await clone(world, guest)
      for (const each of world.dice.shuffle([guest, twin])) await mergeUntil(world, each, 'merged')
      for (const each of [guest, twin]) await each.check('after a VM and its clone were merged')
    },
  },
  'clone-elsewhere': {
    async run(world, guest) {
      await someSnapshot(world, guest)
      const twin = await clone(world, guest)
      if (twin.host !== guest.host) await moveTo(world, twin, guest.host)
      await putInPool(world, twin, poolOf(guest) === 'bulk' ? 'default' : 'bulk')
      for (const each of [guest, twin]) await mergeUntil(world, each, 'merged')
      if (world.dice.chance(0.5)) await moveTo(world, twin, world.partnerOf(twin.host))
      await twin.check('in another pool')
      await deleteGuest(world, twin)
      for (const host of world.harbour) await world.type('image prune --yes', host)
      await guest.check('after its clone was deleted')
      await checkSnapshots(world, guest)
    },
  },
  'isolated-clone': {
    takes: 'either',
    async run(world, guest) {
      const [snapshot, expected] = await someSnapshot(world, guest)
      const name = world.newName('vm')
      await perhapsInMerge(world, guest)
      await world.type(`vm restore ${guest.id} --point ${snapshot} --as ${name} --no-memory --yes`)
      const twin = await adopt(world, name, expected)
      guest.snapshots.set(snapshot, exactly(twin.disks))
      await mergeUntil(world, twin, 'taken')
      await deleteGuest(world, twin)
      await guest.check('after its isolated clone was deleted')
      await checkSnapshots(world, guest)
    },
  },
}
