/** A data folder on a file system without room: what needs room fails with its reason, and nothing else is touched. */
import { execFileSync, spawnSync } from 'node:child_process'
import { globSync, mkdirSync, readFileSync, rmSync, statfsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { ImageView, StatusView, VmView } from '../../node/rpc/views.ts'
import { noise } from '../noise.ts'
import { webServer } from '../protocols/web/servers.ts'
import { counted, createGuest, guestsOn, importGuest, newest, vmNamed } from './guests.ts'
import { Mesh, must, type Peer, type Ran, until } from './support.ts'

const MIB = 1024 ** 2
const DISK_MIB = 96
/** Tokens that a page of 4 KiB may take. */
const PAGE_TOKENS = 16
const mesh = new Mesh()
const disk = join(mesh.folder, 'disk')
/** Root may, except in a container that was not given the right to. */
const mounted = mount()
const filler = join(disk, 'filler')
let crane: Peer
let vm: VmView

/** Leaves that much room, to the page. */
function fill(leaveBytes: number): void {
  rmSync(filler, { force: true })
  topUp(leaveBytes)
}

function topUp(leaveBytes: number): void {
  const { bavail, bsize } = statfsSync(disk)
  try {
    writeFileSync(filler, Buffer.alloc(bavail * bsize - leaveBytes), { flag: 'a' })
  } catch (error) {
    // The peer has taken a page since: that much less is left.
    if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error
  }
}

function mount(): boolean {
  mkdirSync(disk)
  return spawnSync('mount', ['-t', 'tmpfs', '-o', `size=${DISK_MIB}m`, 'godwit-e2e', disk]).status === 0
}

function unmounted(): boolean {
  return spawnSync('umount', [disk]).status === 0
}

const when = mounted ? test.serial : test.serial.skip
if (!mounted) {
  process.stderr.write('SKIPPED: a full disk needs a file system of its own, and so the right to mount one\n')
  // Hooks of a file that skips all its tests do not run.
  rmSync(mesh.folder, { recursive: true })
}

/** How a command ends that met the end of the disk. */
const FULL = { exit: 1, says: /the disk of (?!a file).* is full/ }
/** An import looks at the room as it goes, and may see that the rest does not fit before a write fails. */
const endOf = ({ error }: Ran): typeof FULL =>
  error?.code === 'QUOTA'
    ? { exit: 4, says: / are free for images on this peer: the disk is nearly full/ }
    : FULL
const large = join(mesh.folder, 'large.raw')

test.before(async () => {
  crane = await mesh.peer('crane', 'harbour', { driver: 'tcg', folder: join(disk, 'crane') })
  await mesh.form(crane, await mesh.peer('heron', 'hill', { driver: 'tcg' }))
  await importGuest(mesh, crane, 'guest')
  vm = await createGuest(mesh, crane, 'counter', 'guest')
})
test.after.always(async () => {
  // What ran there may need a moment to be gone.
  await mesh.close(() => until('the disk to be free', unmounted))
})

when('an import for which there is no room is refused with what it needs and what there is', async (t) => {
  writeFileSync(large, noise(16 * MIB, 'large'))
  fill(6 * MIB)
  const ran = await mesh.godwit(crane, ['image', 'import', 'large', large, '-o', 'json'])
  t.is(ran.code, 4, ran.err)
  t.is(ran.error?.code, 'QUOTA', ran.err)
  t.regex(
    ran.error?.message ?? '',
    /^import of large needs about 8 MiB, and .* are free for images on this peer: the disk is nearly full/,
  )
})

when('an import that turns out not to fit fails with its reason; the peer and its VM live on', async (t) => {
  const path = large
  // Half of what it takes: content that does not compress takes twice what is reckoned.
  fill(11 * MIB)
  const [pid] = await guestsOn(crane)
  const ran = await mesh.godwit(crane, ['image', 'import', 'large', path, '-o', 'json'])
  const met = endOf(ran)
  t.is(ran.code, met.exit, ran.err)
  t.regex(ran.error?.message ?? '', met.says)
  t.true((await mesh.ask<StatusView>(crane, 'status')).ready)
  t.deepEqual(await guestsOn(crane), [pid])
  await counted(crane, vm.id, newest(crane, vm.id) + 3)
  t.is((await mesh.ask<ImageView[]>(crane, 'image.list')).length, 1)

  rmSync(filler)
  must(await mesh.godwit(crane, ['image', 'import', 'large', path]))
  must(await mesh.godwit(crane, ['image', 'verify', 'large']))
})

when('a download whose disk fills up says so, and works once there is room', async (t) => {
  // A qcow2 file is written to the disk before it is read.
  const served = join(mesh.folder, 'served.qcow2')
  execFileSync('qemu-img', ['convert', '-f', 'raw', '-O', 'qcow2', large, served])
  const bytes = readFileSync(served)
  const filled = Promise.withResolvers<void>()
  const port = await webServer(t, (_, response) => {
    response.writeHead(200, { 'content-length': bytes.length }).write(bytes.subarray(0, MIB))
    void filled.promise.then(() => response.end(bytes.subarray(MIB)))
  })
  const command = ['image', 'import', 'served', `http://127.0.0.1:${port}/served.qcow2`, '-o', 'json']
  const running = mesh.godwit(crane, command)
  await until('the download to begin', () => globSync('**/coming/*/content', { cwd: disk }).length > 0)
  fill(4 * MIB)
  filled.resolve()
  const ran = await running
  rmSync(filler)
  const met = endOf(ran)
  t.is(ran.code, met.exit, ran.err)
  t.regex(ran.error?.message ?? '', met.says)
  must(await mesh.godwit(crane, command))
})

when('a VM cannot leave a full disk; the refusal says so, and its guest runs on', async (t) => {
  fill(32 * 1024)
  const [pid] = await guestsOn(crane)
  const ran = await mesh.godwit(crane, ['vm', 'move', 'counter', '--to', 'hill', '--dry-run', '-o', 'json'])
  rmSync(filler)
  t.is(ran.error?.code, 'DISK_FULL', ran.err)
  t.regex(ran.error?.message ?? '', /^counter cannot leave crane: .* the disk of .* is full/)
  t.deepEqual(await guestsOn(crane), [pid])
  await counted(crane, vm.id, newest(crane, vm.id) + 3)
})

when(
  'with no room at all commands are refused with the reason, and work again once there is room',
  async (t) => {
    fill(0)
    const [pid] = await guestsOn(crane)
    // The last page of the store's log has room for a few.
    let refused = await mesh.godwit(crane, ['token', 'create', '-o', 'json'])
    for (let turn = 0; turn < PAGE_TOKENS && refused.code === 0; turn++) {
      // The journal frees the room that it had reserved whenever it closes a core.
      topUp(0)
      refused = await mesh.godwit(crane, ['token', 'create', '-o', 'json'])
    }
    t.log(refused.err)
    t.is(refused.error?.code, 'DISK_FULL', refused.err)
    t.true((await mesh.ask<StatusView>(crane, 'status')).ready)
    t.deepEqual(await guestsOn(crane), [pid])
    t.is((await vmNamed(mesh, crane, 'counter'))?.state, 'running')
    rmSync(filler)
    await until('tokens to be made again', async () => (await mesh.try(crane, 'token.create')).ok)
    await counted(crane, vm.id, newest(crane, vm.id) + 3)
  },
)
