/** One rule protects a site: its VMs and free volumes, also later ones. */
import test from 'ava'
import { askWith } from '../../../../node/api/scopes/gate.ts'
import { nameOfBackup, volumeIdOf } from '../../../../node/features/backups/free-volumes.ts'
import type { Answer } from '../../../../node/rpc/operations.ts'
import { recordNamed } from '../../../../node/state/volumes.ts'
import { gapsIn } from '../../../../node/cli/commands/site-backups.ts'
import { TypedMesh } from '../../typed-mesh.ts'

const MINUTE = 60_000
const NIGHTLY = { to: '/nas', via: 'aa/aa-1', every: '1d', at: '02:30', keep: '7d,4w' }

class Home extends TypedMesh {
  constructor() {
    super([2, 1])
    this.equip()
    this.run(15_000)
  }

  rule(at = 'aa-1') {
    return this.value<Answer<'site.protect'>>(at, 'site.protect', { changes: {} })
  }

  saved(): string[] {
    const all = this.cluster.places.backupsIn('/nas')
    return all.map(nameOfBackup).toSorted()
  }

  volume(name: string, at = 'aa-1') {
    return recordNamed(this.context(at).agreement.site.state, name)
  }
}

test('one command covers the VMs and free volumes of a site, also later ones, and a VM opts out', async (t) => {
  const mesh = new Home()
  for (const name of ['web', 'scratch']) await mesh.type(`vm create ${name} --image base`)
  await mesh.type('vm protect scratch --no-backups')
  await mesh.type('volume create photos --image base')
  const said = await mesh.type('site protect --replica bb --backup /nas --at 02:30 --keep 7d,4w')
  t.regex(said, /godwit-key-/)
  t.regex(said, /scratch is not backed up to \/nas, because of its own rule/)
  t.regex(said, /backups: +\/nas via aa\/aa-1, every 1d at 02:30, keep 7d,4w/)
  t.deepEqual(mesh.rule(), { site: 'aa', replicas: ['bb'], backups: [NIGHTLY] })

  await mesh.type('vm create later --image base --host aa-2')
  await mesh.type('volume create blank')
  mesh.run(MINUTE)
  t.deepEqual(mesh.saved(), ['image:base', 'later', 'volume:blank', 'volume:photos', 'web'])
  t.regex(await mesh.type('backup list /nas'), /volume:photos/)
  t.deepEqual(
    mesh.problems('aa-2').filter(({ kind }) => kind.includes('backup')),
    [],
  )
  t.regex(
    await mesh.type('backup disconnect /nas', 'aa-1', 2),
    /backups of site aa to \/nas are still scheduled/,
  )

  const off = await mesh.type('vm backup web --to /nas --off --yes')
  t.is(off, 'no more backups of web to /nas are scheduled\n')
})

test('a later command changes only what it names, and asks before it takes backups away', async (t) => {
  const mesh = new Home()
  await mesh.type('site protect --every 1h --keep 2d')
  await mesh.type('site protect --backup /nas --at 02:30 --keep 7d,4w')
  await mesh.type('site protect --backup /usb --every 1w')
  await mesh.type('site protect --backup /nas --drill 1w --at off')
  const weekly = { to: '/usb', via: 'aa/aa-1', every: '1w' }
  const nas = { to: '/nas', via: 'aa/aa-1', every: '1d', keep: '7d,4w', drill: '1w' }
  t.deepEqual(mesh.rule(), { site: 'aa', every: '1h', keep: '2d', backups: [nas, weekly] })

  for (const flags of ['--backup /nas --keep 1d', '--backup /nas --off', '--no-backups'])
    t.regex(await mesh.type(`site protect ${flags}`, 'aa-1', 2), /--yes/)
  t.regex(await mesh.type('site protect --at 03:00', 'aa-1', 2), /--at needs --backup/)
  t.regex(await mesh.type('site protect --backup /new --at 25:00 --yes', 'aa-1', 2), /write a time of day/)
  t.false(mesh.cluster.places.repositories.has('/new'), 'a refused rule leaves no repository')
  await mesh.type('site protect --backup /nas --off --yes')
  t.deepEqual(mesh.rule(), { site: 'aa', every: '1h', keep: '2d', backups: [weekly] })

  const codes: string[] = []
  for (const params of [
    { changes: null },
    { changes: {}, removeBackup: '/usb' },
    { changes: {}, addBackup: NIGHTLY },
  ])
    askWith(
      mesh.context('aa-1'),
      { role: 'operator', site: 'aa' },
      {
        method: 'site.protect',
        params,
        send: () => void codes.push('sent'),
        done: (outcome) => void codes.push(outcome.ok ? 'ok' : 'denied'),
      },
    )
  mesh.until('all are answered', () => codes.length === 3)
  t.deepEqual(codes, ['denied', 'denied', 'denied'], 'an operator of one site cannot change its backups')
})

test("an office backs up a shop's free volume once, and it comes back at the shop", async (t) => {
  const mesh = new Home()
  await mesh.type('volume create data --image base')
  await mesh.type('vm create data --image base')
  await mesh.type('site protect --site aa --backup /nas --every 1m', 'bb-1')
  mesh.run(3 * MINUTE)
  t.is(mesh.saved().filter((name) => name === 'volume:data').length, 1)
  const before = mesh.volume('data')

  t.regex(await mesh.type('volume restore data --from /nas', 'bb-1', 2), /volume aa\/data exists/)
  t.regex(await mesh.type('backup restore /nas volume:data --yes', 'bb-1', 2), /godwit volume restore data/)
  await mesh.type('volume delete data --yes')
  t.regex(await mesh.type('volume restore data --from /nas', 'bb-1'), /restored volume:data/)
  t.like(mesh.volume('data'), { content: before?.content, sizeMiB: before?.sizeMiB, isMountable: false })
  t.truthy(mesh.volume('data')?.host)
  await mesh.type('volume restore aa/data --from /nas --to bb --as old', 'bb-1')
  t.like(mesh.volume('old', 'bb-1'), { content: before?.content, host: mesh.host('bb-1').terms.id })
  await mesh.type('vm create reader --site bb --image base --volume old')

  await mesh.type('site protect --no-backups --yes')
  const { point } = mesh.cluster.places.backupsIn('/nas').find(({ volume }) => volume)!
  await mesh.type(`backup prune /nas aa/volume:data --point ${point.id} --yes`, 'bb-1')
  t.deepEqual(new Set(mesh.saved()), new Set(['data', 'image:base']), 'the VM of that name keeps its backups')
})

test('a volume that a VM has changed is backed up again, and a blank namesake replaces no data', async (t) => {
  const mesh = new Home()
  await mesh.type('volume create data')
  await mesh.type('site protect --backup /nas --every 1m')
  mesh.until('the blank volume is saved', () => mesh.saved().includes('volume:data'))
  await mesh.type('vm create db --image base --volume data')
  await mesh.type('vm delete db --yes')
  const newest = () =>
    mesh.cluster.places.backupsIn('/nas').findLast(({ volume }) => volume?.name === 'data')?.point.disks[0]
  mesh.until('its data is saved', () => newest() !== undefined, 2 * MINUTE)
  const { content } = mesh.volume('data')!
  t.deepEqual(newest(), content)
  await mesh.type('volume delete data --yes')
  await mesh.type('volume create data')
  mesh.run(2 * MINUTE)
  t.deepEqual(newest(), content)
})

test('a failed backup of a free volume is a problem at each peer of its site, until one succeeds', async (t) => {
  const mesh = new Home()
  await mesh.type('site protect --backup /nas --every 1m')
  mesh.until('the image is saved', () => mesh.saved().length === 1)
  mesh.cluster.places.isDown = true
  await mesh.type('volume create data --image base')
  mesh.run(MINUTE)
  for (const at of ['aa-1', 'aa-2'])
    t.regex(mesh.problemText(at, 'failed-volume-backup'), /volume data .*fail.*\/nas/)
  mesh.cluster.places.isDown = false
  mesh.run(2 * MINUTE)
  t.deepEqual(
    [mesh.saved(), mesh.problemText('aa-2', 'failed-volume-backup')],
    [['image:base', 'volume:data'], ''],
  )
})

test('a site cannot have an image of a host of another site backed up as its volume', async (t) => {
  const mesh = new Home()
  await mesh.type('volume create data --image base')
  await mesh.type('site protect --backup /nas')
  mesh.until('a host has the volume', () => mesh.volume('data')?.host !== undefined)
  const name = volumeIdOf(mesh.context('bb-1').config.identity.site, { name: 'data' })
  const asked = mesh.answer('aa-1', 'backup.tend-volume', {
    name,
    rule: NIGHTLY,
    volume: mesh.volume('data'),
  })
  t.like(asked, { failure: { code: 'FRAME_INVALID' } })
})

test('host folders and the workloads of driver programs are named as not covered', (t) => {
  const backups = [{ to: '/nas', isOfSite: true }]
  const vms = [
    { id: 'a', name: 'jellyfin', backups, folders: ['/srv/films'], hasDisks: true },
    { id: 'b', name: 'legacy', backups: [], folders: [], hasDisks: false },
    { id: 'c', name: 'web', backups, folders: [], hasDisks: true },
  ]
  t.deepEqual(gapsIn({ site: 'aa', rule: { backups: [NIGHTLY] }, vms, volumes: [] }), [
    'the host folder /srv/films of jellyfin is not covered: back it up with another tool',
    'legacy is not covered, because a driver program has its disks',
  ])
})

test('the rule is a document, for this site and for another', async (t) => {
  const mesh = new Home()
  await mesh.type('vm create web --image base')
  const typed = (command: string, code: number, ...documents: object[]) =>
    mesh.type(`${command} -f -`, 'aa-1', code, documents.map((each) => JSON.stringify(each)).join('\n---\n'))
  const home = { protect: 'aa', replicas: ['bb'], backups: [{ to: '/nas', at: '02:30', keep: '7d,4w' }] }
  const parents = { protect: 'bb', every: '1h' }
  await typed('diff --detailed-exitcode', 20, home, parents)
  t.false(mesh.cluster.places.repositories.has('/nas'))
  t.regex(await typed('apply', 0, { ...home, rpo: '5m' }, parents), /godwit-key-/)
  await typed('apply', 0, home)
  await typed('diff --detailed-exitcode', 0, home, parents)
  t.deepEqual(mesh.rule(), { site: 'aa', replicas: ['bb'], backups: [NIGHTLY] })
  t.deepEqual(mesh.rule('bb-1'), { site: 'bb', every: '1h' })
  mesh.until('web has a backup', () => mesh.saved().length === 1)

  t.regex(await typed('apply', 2, { protect: 'aa' }), /ends the backups to \/nas/)
  t.regex(await typed('diff', 2, { ...home, backups: [{ to: '/nas', via: 'nobody' }] }), /no peer nobody/)
  await typed('apply --yes', 0, { protect: 'aa' })
  t.deepEqual(mesh.rule(), { site: 'aa' })
})
