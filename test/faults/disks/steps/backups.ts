/** Steps with backups. All peers use one encrypted repository, in a folder that suffers no faults. */
import { existsSync, writeFileSync } from 'node:fs'
import { must } from '../../../e2e/support.ts'
import { Guest } from '../guest.ts'
import { adopt, capturing, createContainer, deleteGuest, volumesOf } from '../guests.ts'
import type { Expected } from '../history.ts'
import type { Host } from '../host.ts'
import { perhapsInMerge } from '../merges.ts'
import { patiently } from '../patience.ts'
import type { World } from '../world.ts'
import { untilFree } from './images.ts'
import { restore } from './points.ts'
import type { Steps } from './step.ts'

type Backup = World['backups'][number]

/** `.raw` keeps the repository out of the logs that a failure leaves. */
const folderOf = (world: World): string => world.path('backups.raw')
const keyOf = (world: World): string => `--key-file ${world.path('backups.key')}`

async function backUp(world: World, guest: Guest): Promise<Backup> {
  const folder = folderOf(world)
  const at = world.dice.pick([guest.host, ...world.hosts])
  const isFirst = !existsSync(folder)
  const expected = await capturing(world, guest, () =>
    world.type(`vm backup ${guest.id} --to ${folder} ${isFirst ? '--new' : keyOf(world)}`, at),
  )
  if (isFirst)
    writeFileSync(
      world.path('backups.key'),
      must(await world.mesh.godwit(at.peer, ['backup', 'key', folder])).out,
      { mode: 0o600 },
    )
  const { items } = JSON.parse(await world.type(`backup list ${folder} ${keyOf(world)}`, at)) as {
    items: { id: string; at: string }[]
  }
  const [newest] = items.toSorted((a, b) => b.at.localeCompare(a.at))
  const backup = { id: newest?.id ?? '', vm: guest.id, expected }
  world.backups.push(backup)
  return backup
}

/** Restores a backup beside its VM, which may be gone by now. */
async function checkBackup(world: World, { expected, id, vm }: Backup): Promise<void> {
  const name = world.newName('vm')
  await world.type(`backup restore ${folderOf(world)} ${vm} --point ${id} --as ${name} ${keyOf(world)} --yes`)
  await deleteGuest(world, await adopt(world, name, expected))
}

/** Types a drill, and has its VM read its disks during the 20 s for which the drill keeps it running. */
export async function watchDrill(
  world: World,
  line: string,
  at: Host,
  expected: () => Expected,
): Promise<void> {
  const known = new Set((await world.views(at)).map(({ id }) => id))
  const ended = new AbortController()
  const watch = async (): Promise<void> => {
    let guest: Guest | undefined
    await patiently('the VM of a drill', async () => {
      const view = (await world.views(at)).find(({ id, state }) => !known.has(id) && state === 'running')
      guest = view && new Guest(world, view)
      return guest !== undefined || ended.signal.aborted
    })
    await guest?.check('in a drill', expected(), ended.signal)
  }
  await Promise.all([world.type(line, at).finally(() => ended.abort()), watch()])
}

export const BACKUP_STEPS: Steps = {
  backup: {
    uses: ['backup.open', 'backup.create', 'backup.recover'],
    takes: 'either',
    async run(world, guest) {
      await perhapsInMerge(world, guest)
      await checkBackup(world, await backUp(world, guest))
    },
  },
  'backup-restore': {
    uses: ['backup.recover'],
    async run(world, guest) {
      const { expected, id } = world.backups.find(({ vm }) => vm === guest.id) ?? (await backUp(world, guest))
      await restore(
        world,
        guest,
        `backup restore ${folderOf(world)} ${guest.id} --point ${id} ${keyOf(world)} --yes`,
        expected,
      )
    },
  },
  'backup-of-a-deleted-vm': {
    uses: ['backup.restore', 'backup.prune', 'backup.verify'],
    async run(world, guest) {
      await backUp(world, guest)
      await perhapsInMerge(world, guest)
      const { expected } = await backUp(world, guest)
      for (const { id, vm } of world.backups.splice(0, world.backups.length - 1))
        await world.type(`backup prune ${folderOf(world)} ${vm} --point ${id} ${keyOf(world)} --yes`)
      await world.type(`backup verify ${folderOf(world)} ${keyOf(world)}`)
      await deleteGuest(world, guest)
      for (const host of world.harbour) await world.type('image prune --yes', host)
      await world.type(`backup restore ${folderOf(world)} --all ${keyOf(world)} --yes`)
      await adopt(world, guest.name, expected)
    },
  },
  'backup-of-a-free-volume': {
    uses: ['site.protect', 'backup.restore-volume'],
    takes: 'container',
    async run(world, guest) {
      const { name } = (await volumesOf(world)).find(({ state }) => state === 'attached') ?? { name: '' }
      await backUp(world, guest)
      await perhapsInMerge(world, guest)
      const { expected } = guest
      await deleteGuest(world, guest)
      await untilFree(world, name)
      const repository = `${folderOf(world)} ${keyOf(world)}`
      const writer = world.dice.pick(world.harbour)
      const count = async (): Promise<number> =>
        (await world.type(`backup list ${repository}`, writer)).split(`"volume:${name}"`).length
      // An earlier step may have saved this volume, and its changes then wait for the next scheduled time.
      const before = await count()
      await world.type(`site protect --backup ${repository} --every 1m`, writer)
      await patiently(`a backup of ${name}`, async () => (await count()) > before)
      await world.type('site protect --no-backups --yes', writer)
      await world.type(`volume delete ${name} --purge --yes`)
      for (const host of world.harbour) await world.type('image prune --yes', host)
      await world.type(`volume restore ${name} --from ${repository}`, world.dice.pick(world.hosts))
      await createContainer(world, world.dice.pick(world.harbour), { name, expected })
    },
  },
  'site-restore': {
    uses: ['setup.restore', 'setup.restore-vm', 'site.confirm'],
    async run(world, guest) {
      await perhapsInMerge(world, guest)
      const { expected } = await backUp(world, guest)
      const { host } = guest
      await deleteGuest(world, guest)
      for (const each of world.hosts) await world.type('image prune --yes', each)
      await world.type(`site restore ${folderOf(world)} ${keyOf(world)} --yes`, host)
      await world.type('site confirm', host)
      await adopt(world, guest.name, expected)
    },
  },
  'backup-drill': {
    uses: ['backup.drill'],
    async run(world, guest) {
      const { expected, id } = await backUp(world, guest)
      await perhapsInMerge(world, guest)
      await watchDrill(
        world,
        `backup drill ${folderOf(world)} ${guest.id} --point ${id} ${keyOf(world)}`,
        guest.host,
        () => expected,
      )
      await guest.check('after a drill')
    },
  },
}
