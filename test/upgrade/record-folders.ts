/**
 * Records what a release stores (stored-folders.ts), with real peers of that release: `node test/upgrade/record-folders.ts COMMIT`,
 * where QEMU is. A fixture that is there is never written again.
 *
 *   every release   an image with a pin; the VM web, which stayed, and the VM till, which moved to hill, both of the release's newest
 *                   machine layout; a copy of another site's log; an uncommitted end of the mesh's log; a snapshot file of each group
 *   from the third  a snapshot, a snapshot with memory, a standby and an encrypted backup of web, and a replica of till
 *   from the fourth the VM archive, in a pool
 */
import { execFileSync } from 'node:child_process'
import { hash, randomBytes } from 'node:crypto'
import { copyFileSync, existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { brotliCompressSync, constants } from 'node:zlib'
import type { GroupView, VmView } from '../../node/rpc/views.ts'
import { counted, finished, newest, vmNamed } from '../e2e/guests.ts'
import { Mesh, must, type Peer, until } from '../e2e/support.ts'
import { buildGuestImage } from '../guest/guest.ts'
import { FIRST, launcherOf, raftSnapshotOf, SECOND, THIRD } from './released.ts'
import { archiveOf, digestOfDisks, peersOf, type Stored } from './stored-folders.ts'

const MIB = 1024 ** 2
const WAIT_MS = 240_000
/** Sockets, space that is only reserved, and the diagnostic logs of the databases, which describe the recording machine. */
const LEFT_OUT = ['*.sock', 'reserve', 'room', 'LOG', 'LOG.old*']

const [commit = ''] = process.argv.slice(2)
if (existsSync(archiveOf(commit))) throw new Error(`${archiveOf(commit)} exists`)
const hasPoints = commit !== FIRST && commit !== SECOND
const hasPool = hasPoints && commit !== THIRD

const mesh = new Mesh()
const [crane, quay, mast] = await peersOf(mesh, {
  launcher: launcherOf(commit),
  hasPool,
  hasStandby: hasPoints,
})
const inMesh = (name: string): string => join(mesh.folder, name)
try {
  pack(await record())
} finally {
  await mesh.close()
}

async function record(): Promise<Stored> {
  await mesh.form(crane, quay, mast)
  const image = await importImages()
  // The first release has no --host. Without a standby, crane is the only host of its site that runs guests.
  const flags = `--image guest --memory 32MiB${hasPoints ? ' --host crane' : ''}`
  for (const name of ['web', 'till']) await run(crane, `vm create ${name} ${flags}`)
  if (hasPool) await run(crane, `vm create archive ${flags} --pool bulk`)
  await counted(crane, (await vm('till')).id, 3)
  const { job } = await mesh.ask<{ job: string }>(crane, 'vm.move', { name: 'till', to: 'hill' })
  await finished(mesh, crane, job)
  const warm = hasPoints ? await protect() : undefined

  const vms: Stored['vms'][number][] = []
  for (const name of ['web', 'till', ...(hasPool ? ['archive'] : [])]) {
    const peer = name === 'till' ? mast : crane
    const { host, id, site } = await vm(name, peer)
    await counted(peer, id, newest(peer, id) + 3)
    await run(peer, `vm stop ${name} --kill`)
    vms.push({ name, id, site, host, count: newest(peer, id) })
  }
  const points = warm && { warm, ...(await backUp()) }

  await until(
    "a copy of another site's log",
    async () => {
      const groups = await Promise.all(mesh.peers.map((peer) => mesh.ask<GroupView[]>(peer, 'raft.list')))
      return groups.flat().some(({ role }) => role === 'copy')
    },
    WAIT_MS,
  )
  await leadMesh()
  await run(crane, `raft snapshot save ${inMesh('mesh.snap')}`)
  await run(crane, `raft snapshot save ${inMesh('site.snap')} --group site/harbour`)
  return { vms, image, uncommitted: await stopWithUncommittedEntry(), ...(points && { points }) }
}

/** @returns The SHA-256 of the image `data`. */
async function importImages(): Promise<string> {
  const data = Buffer.concat([randomBytes(MIB / 128), Buffer.alloc(MIB)])
  writeFileSync(inMesh('data.raw'), data)
  await buildGuestImage(inMesh('guest.raw'), { bytes: 2 * MIB, randomBytes: 0, seed: 1 })
  for (const name of ['data', 'guest']) await run(crane, `image import ${name} ${inMesh(`${name}.raw`)}`)
  await run(crane, 'image pin data')
  return hash('sha256', data)
}

/** @returns The counts between which the memory of web was saved. */
async function protect(): Promise<[number, number]> {
  const { id } = await vm('web')
  await run(crane, 'vm snapshot create web first')
  const least = newest(crane, id)
  await run(crane, 'vm snapshot create web warm --memory')
  const most = newest(crane, id) + 1
  await run(mast, 'vm protect till --replica harbour --rpo 30s')
  await run(crane, 'vm protect web --rpo 0 --replica quay --detach')
  await until('the standby', async () => (await vm('web')).copy?.state === 'in-sync', WAIT_MS)
  return [least, most]
}

async function backUp(): Promise<{ snapshot: string; backup: string }> {
  await run(crane, `vm backup web --to ${inMesh('backups')}`)
  writeFileSync(inMesh('backup.key'), await run(crane, `backup key ${inMesh('backups')}`))
  return {
    snapshot: await digestOfDisks(mesh, crane, 'web --point first'),
    backup: await digestOfDisks(mesh, crane, 'web'),
  }
}

function leadMesh(): Promise<void> {
  return until(
    'crane to lead three voters',
    async () => {
      const { role, voters } = await meshGroup()
      if (role !== 'leader') await mesh.try(crane, 'raft.transfer', { group: 'mesh', to: 'crane' })
      return role === 'leader' && voters.length === 3
    },
    WAIT_MS,
  )
}

/** The other voters are frozen first, so that crane appends an entry that it cannot commit. @returns The number of such entries. */
async function stopWithUncommittedEntry(): Promise<number> {
  for (const peer of [quay, mast]) peer.process?.kill('SIGSTOP')
  await mesh.try(crane, 'token.create', { expiryMs: 600_000 }, 2_000)
  const { commit: committed, lastIndex } = await meshGroup()
  if (lastIndex === committed) throw new Error('crane has appended no entry')
  for (const peer of [quay, mast]) await mesh.kill(peer)
  await mesh.end(crane, 'SIGTERM')
  return lastIndex - committed
}

function pack(stored: Stored): void {
  writeFileSync(inMesh('stored.json'), JSON.stringify(stored))
  const names = ['crane', 'crane-pools', 'quay', 'mast', 'backups', 'backup.key', 'stored.json']
  const flags = ['-c', '--sparse', '--owner=0', '--group=0', ...LEFT_OUT.map((name) => `--exclude=${name}`)]
  const tar = execFileSync('tar', [...flags, ...names.filter((name) => existsSync(inMesh(name)))], {
    cwd: mesh.folder,
    maxBuffer: 256 * MIB,
  })
  const params = { [constants.BROTLI_PARAM_QUALITY]: 9, [constants.BROTLI_PARAM_LGWIN]: 24 }
  writeFileSync(archiveOf(commit), brotliCompressSync(tar, { params }))
  for (const group of ['mesh', 'site'] as const) {
    mkdirSync(dirname(raftSnapshotOf(commit, group)), { recursive: true })
    copyFileSync(inMesh(`${group}.snap`), raftSnapshotOf(commit, group))
  }
}

/** Types a command. It is repeated while a group has not yet reached the feature level of its members. */
async function run(peer: Peer, line: string): Promise<string> {
  let out = ''
  await until(line, async () => {
    const ran = await mesh.godwit(peer, line.split(' '), { limitMs: WAIT_MS })
    if (ran.err.includes('older godwit')) return false
    ;({ out } = must(ran))
    return true
  })
  return out
}

async function vm(name: string, peer = crane): Promise<VmView> {
  return (await vmNamed(mesh, peer, name)) as VmView
}

async function meshGroup(): Promise<GroupView> {
  return (await mesh.ask<GroupView[]>(crane, 'raft.list')).find(({ group }) => group === 'mesh') as GroupView
}
