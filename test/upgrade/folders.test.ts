/**
 * What each release stored (record-folders.ts) opens whole. The folders come from another machine, so each peer is replaced first, and
 * the groups are recovered. Real processes, of this version only. `npm run test:upgrade`.
 */
import { hash } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ExecutionContext } from 'ava'
import { openFolder } from '../../node/cluster/data-folder/open.ts'
import { recoveredState } from '../../node/cluster/raft/open-log.ts'
import type { ImageView, PeerView, VmView } from '../../node/rpc/views.ts'
import { SITE } from '../../node/state/site-machine.ts'
import { must as valueOf } from '../../protocols/outcome.ts'
import { counted, printed, vmNamed } from '../e2e/guests.ts'
import { Mesh, must, type Peer, type Ran, until } from '../e2e/support.ts'
import { longSerial } from '../tier.ts'
import { raftSnapshotOf, RELEASES } from './released.ts'
import { digestOfDisks, peersOf, type Stored, unpack } from './stored-folders.ts'

type Opened = Stored & {
  readonly mesh: Mesh
  readonly crane: Peer
  readonly run: (peer: Peer, line: string) => Promise<Ran>
}

for (const commit of RELEASES.toReversed())
  longSerial(`what ${commit} stored opens whole`, async (t) => {
    t.timeout(900_000)
    const mesh = new Mesh()
    t.teardown(() => mesh.close())
    const stored = unpack(commit, mesh.folder)
    const [crane, , mast] = await peersOf(mesh, {
      hasPool: existsSync(join(mesh.folder, 'crane-pools')),
      hasStandby: stored.points !== undefined,
    })
    const run = async (peer: Peer, line: string) => must(await mesh.godwit(peer, line.split(' ')))
    const opened = { ...stored, mesh, crane, run }

    await checkCopyOfLog(t, mast)
    for (const peer of mesh.peers) await run(peer, 'peer replace --yes')
    await checkLogs(t, opened, commit)
    for (const peer of [crane, mast]) {
      const here = stored.vms.flatMap(({ host, name }) => (host === peer.name ? ` --here ${name}` : []))
      await run(peer, `raft recover --group site/${peer.site}${here.join('')} --yes`)
    }
    await run(crane, 'raft recover --group mesh --yes')
    await Promise.all(mesh.peers.map((peer) => mesh.up(peer)))
    await until('all peers to be back', async () =>
      (await mesh.ask<PeerView[]>(crane, 'peer.list')).every(({ state }) => state === 'alive'),
    )

    await checkImages(t, opened)
    if (stored.points !== undefined) await checkDisksOfPoints(t, opened, stored.points)
    await checkVms(t, opened)
    if (stored.points !== undefined) await checkStandbyAndMemory(t, opened, stored.points)
  })

/** `peer replace` drops the copies of other sites' logs, so this one is read from the store. */
async function checkCopyOfLog(t: ExecutionContext, { folder }: Peer): Promise<void> {
  const { store } = valueOf(await openFolder(folder))
  const vms = Object.values(recoveredState(store, 'site/harbour', SITE)?.vms ?? {})
  await store.close()
  t.true(vms.some(({ name }) => name === 'web'))
}

/** Reads the uncommitted end of a log and the snapshot files, as recoveries would. */
async function checkLogs(
  t: ExecutionContext,
  { crane, run, uncommitted }: Opened,
  commit: string,
): Promise<void> {
  const { err } = await run(crane, 'raft recover --group mesh --dry-run')
  t.true(Number(/(\d+) later entries may or may not have been committed/.exec(err)?.[1]) >= uncommitted, err)
  for (const group of ['mesh', 'site'] as const)
    t.regex(
      (await run(crane, `raft snapshot restore ${raftSnapshotOf(commit, group)} --dry-run`)).err,
      /Kept: everything up to entry [1-9]/,
    )
}

async function checkImages(t: ExecutionContext, { crane, image, mesh, run }: Opened): Promise<void> {
  const images = await mesh.ask<ImageView[]>(crane, 'image.list')
  t.like(
    images.find(({ name }) => name === 'data'),
    { missing: 0, pinned: true },
  )
  const copy = join(mesh.folder, 'copy.raw')
  await run(crane, `image export data ${copy}`)
  t.is(hash('sha256', readFileSync(copy)), image)
}

/** Each guest boots on its host, and goes on counting from its disk. */
async function checkVms(t: ExecutionContext, { mesh, run, vms }: Opened): Promise<void> {
  for (const { count, host, id, name, site } of vms) {
    const peer = mesh.peers.find((each) => each.name === host) as Peer
    const { copy, ...vm } = (await vmNamed(mesh, peer, name)) as VmView
    t.like(vm, { id, site, host, wanted: 'stopped' })
    // A replaced host cannot know whether a standby has taken its VM over.
    await run(peer, `vm start ${name}${copy === undefined ? '' : ' --force'}`)
    await counted(peer, id, count + 2)
    t.true((printed(peer, id).findLast(({ kind }) => kind === 'boot')?.count ?? -1) >= count, name)
  }
}

type Points = NonNullable<Stored['points']>

async function checkDisksOfPoints(
  t: ExecutionContext,
  { crane, mesh, run }: Opened,
  points: Points,
): Promise<void> {
  t.is(await digestOfDisks(mesh, crane, 'web --point first'), points.snapshot)
  t.regex(
    (await run(crane, 'vm replica list')).out + (await run(mesh.peers[1] as Peer, 'vm replica list')).out,
    /till/,
  )
  const repository = join(mesh.folder, 'backups')
  await run(crane, `backup verify ${repository} --key-file ${join(mesh.folder, 'backup.key')}`)
  await run(crane, `backup restore ${repository} web --as saved --no-start --yes`)
  t.is(await digestOfDisks(mesh, crane, 'saved'), points.backup)
}

async function checkStandbyAndMemory(
  t: ExecutionContext,
  { crane, mesh, run }: Opened,
  { warm }: Points,
): Promise<void> {
  const web = async (): Promise<VmView> => (await vmNamed(mesh, crane, 'web')) as VmView
  await until('the standby to be in sync', async () => (await web()).copy?.state === 'in-sync')
  const { copy, id } = await web()
  t.is(copy?.at, 'quay')

  await run(crane, 'vm protect web --rpo off --yes')
  await run(crane, 'vm stop web --kill')
  const before = printed(crane, id).length
  await run(crane, 'vm snapshot restore web warm --yes')
  await run(crane, 'vm start web')
  await until('the guest to go on', () => printed(crane, id).length > before)
  const { count = -1, kind } = printed(crane, id)[before] ?? {}
  t.not(kind, 'boot')
  t.true(
    warm[0] <= count && count <= warm[1] + 1,
    `it goes on at ${count}, and was saved at ${warm.join(' to ')}`,
  )
}
