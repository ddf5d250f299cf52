/** `vm files` on real file systems, with libguestfs. Each tree needs an emulated VM, so one read checks many things. */
import { execFileSync } from 'node:child_process'
import { linkSync, mkdirSync, mkdtempSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import ava, { type ExecutionContext } from 'ava'
import type { FilesOrder } from '../../../node/drivers/point-files.ts'
import { Guestfish, quoted } from '../../../node/drivers/qemu/guestfish.ts'
import { qemuImageReader } from '../../../node/drivers/qemu/image-reader.ts'
import { openPointFiles } from '../../../node/drivers/qemu/point-files.ts'
import { specOf } from '../../../node/vm/spec/stored-spec.ts'
import type { DiskImage } from '../../../protocols/disk-state.ts'
import { describeFailure } from '../../../protocols/errors.ts'
import { must, type Outcome } from '../../../protocols/outcome.ts'
import { type FileChunkStore, openChunkStore } from '../../../storage/files/chunks/chunk-store.ts'
import { importImage } from '../../../storage/files/import/ingest.ts'
import { openManifestStore } from '../../../storage/files/manifests/manifest-store.ts'
import { until } from '../../e2e/support.ts'
import { built } from '../../guest/server-image.ts'

const LIMIT_MS = 30 * 60_000
const SIZES_MIB = { linux: 200, windows: 24, image: 1, changes: 16, volume: 16 }
type Disk = keyof typeof SIZES_MIB

const folder = mkdtempSync(join(tmpdir(), 'godwit-files-test-'))
const images = new Map<string, DiskImage>()
let chunks: FileChunkStore
let fish: Guestfish
let maker: string | undefined
let files: ReturnType<typeof openPointFiles>

const test = (title: string, run: (t: ExecutionContext) => Promise<void>): void =>
  ava.serial(title, (t) => (t.timeout(LIMIT_MS), run(t)))

ava.serial.before(async (t) => {
  t.timeout(LIMIT_MS)
  process.env['PATH'] = `${await built('guestfish', 'd')}:${process.env['PATH']}`
  for (const name of ['deleted', 'changed', 'before/page', 'data/hidden', 'media/hidden']) {
    mkdirSync(dirname(join(folder, 'tree', name)), { recursive: true })
    writeFileSync(join(folder, 'tree', name), 'of the image\n')
  }
  linkSync(join(folder, 'tree/changed'), join(folder, 'tree/same'))
  execFileSync('mkfs.erofs', ['--quiet', 'image', 'tree'], { cwd: folder })
  fish = new Guestfish(AbortSignal.timeout(LIMIT_MS))
  await fish.run('set-backend direct', 'set-backend-setting force_tcg 1')
  for (const [name, mib] of Object.entries(SIZES_MIB)) {
    writeFileSync(join(folder, name), '', { flag: 'a' })
    truncateSync(join(folder, name), mib * 1024 ** 2)
    await fish.run(`add ${quoted(join(folder, name))} format:raw label:${name}`)
  }
  await fish.run('run', `debug-upload ${quoted(join(import.meta.dirname, 'guest-tree-disks.sh'))} /fill 384`)
  const log = await fish.lines('debug sh "sh /fill >/log 2>&1 && echo filled || tail /log"\nshutdown')
  t.deepEqual(log, ['filled'])
  ;[maker] = readers()
  chunks = must(await openChunkStore(join(folder, 'chunks')))
  const stores = { chunks, manifests: must(await openManifestStore(join(folder, 'manifests'))) }
  for (const name of Object.keys(SIZES_MIB)) {
    const source = { path: join(folder, name), format: 'raw' } as const
    const { bytes, image } = must(await importImage(source, qemuImageReader(folder), stores)).manifest
    images.set(name, { image, bytes })
  }
  files = openPointFiles(stores, () => 'tcg')
})
ava.after.always(async () => {
  await fish?.close()
  await files?.close()
  await chunks?.close()
  rmSync(folder, { recursive: true, force: true })
})

/** Returns what was sent, and the failure that has followed it. */
async function read(names: Disk[], action: FilesOrder['action'], path: string, keys: object = {}) {
  const disks = names.flatMap((name) => images.get(name) ?? [])
  const stored = {
    version: 1,
    name: 'web',
    cpuModel: 'qemu64',
    disks: names.map((image) => ({ image })),
    ...keys,
  }
  const order = { name: 'web', disks, spec: specOf({ spec: JSON.stringify(stored) }), action, path }
  const parts: Uint8Array[] = []
  const { promise, resolve } = Promise.withResolvers<Outcome<void>>()
  const reading = files.read(order, (part) => parts.push(part) > 0, resolve)
  const outcome = await promise
  const failure = outcome.ok ? '' : `${outcome.failure.code} ${describeFailure(outcome.failure)}`
  return { content: Buffer.concat(parts), failure, reading }
}

function unpacked(input: Buffer) {
  const into = mkdtempSync(join(folder, 'back-'))
  execFileSync('tar', ['-xC', into], { input })
  const listing = String(execFileSync('tar', ['-tvv', '--acls', '--xattrs', '--xattrs-include=*'], { input }))
  return { listing, text: (path: string) => readFileSync(join(into, path), 'utf8').trim() }
}

test('an archive of a server has the files that its guest saw, and names the mounts that it lacks', async (t) => {
  const { content, failure } = await read(['linux'], 'tar', '/')
  t.regex(failure, /^FILES_PARTIAL /)
  t.deepEqual(failure.replace(/.*? in web /, '').split('; '), [
    '/vault comes from /dev/mapper/vault, which may be in the encrypted volume /dev/sda4',
    '/broken comes from LABEL=broken, which could not be mounted',
    '/nas [1] comes from nas:/a, which is of type nfs, and on no disk',
  ])
  const { listing, text } = unpacked(content)
  for (const path of [
    'etc/version',
    'etc/motd',
    'var/www/page',
    'opt/page',
    'win/page',
    'lvm/page',
    'raid/page',
  ])
    t.is(text(path), 'current', path)
  t.is(text('home/anna/notes'), 'notes')
  t.false(content.includes('hidden'))
  t.regex(listing, /data\/wages\n +a: user::rw-,user:33:rw-,group::---,mask::rw-,other::---/)
  t.regex(listing, /data\/ping\n.*security\.capability/)
  t.regex(listing, /^-rwx------.* \.\/win\/page$/m)
  t.regex(listing, / 4294967302 .*lastlog/)
  t.true(content.length < 1024 ** 2)
})

test('a link into an encrypted volume gives no file', async (t) => {
  const { content, failure } = await read(['linux'], 'get', '/link')
  t.is(content.length, 0)
  t.regex(failure, /^USAGE .*\/vault .* encrypted volume .* --filesystem: \/dev\/sda1 \(btrfs\)/)
})

test('a folder of Windows is listed in any case, and its encrypted volume is named', async (t) => {
  const { content, failure } = await read(['windows'], 'ls', '/users/JÜRGEN')
  t.like(JSON.parse(String(content)), { name: 'Offer.docx', bytes: 6 })
  t.regex(failure, /^FILES_PARTIAL .*the encrypted volume \/dev\/sda2/)
})

test('a container has its changes over its image, and its volumes at their paths', async (t) => {
  const { content, failure } = await read(['image', 'changes', 'volume'], 'tar', '/', {
    runtime: 'container',
    disks: [
      { image: 'image' },
      { sizeMiB: 16 },
      { sizeMiB: 16, mount: '/data', shares: [{ path: '/new/part', subpath: 'part' }] },
    ],
    container: { mounts: [{ path: '/media', folder: 'films' }] },
  })
  t.regex(failure, /^FILES_PARTIAL .* web \/media comes from the folder films, which stays on its host$/)
  const { listing, text } = unpacked(content)
  for (const path of ['changed', 'same', 'data/photo', 'new/part/page']) t.is(text(path), 'current', path)
  t.is(text('after/page'), 'of the image')
  t.notRegex(listing, /deleted|before|hidden|overlay|lost\+found/)
})

/** Returns the process ids of the readers, without the guestfish that has made the disks. */
const readers = (): string[] =>
  String(execFileSync('pgrep', ['-P', String(process.pid), '-f', 'guestfish']))
    .trim()
    .split('\n')
    .filter((pid) => pid !== maker)

test('a reader answers further commands, also after a wrong path, until another needs its place or it is dismissed', async (t) => {
  await read(['linux'], 'ls', '/etc')
  await read(['windows'], 'ls', '/')
  const [linux, windows] = readers()
  t.regex((await read(['linux'], 'get', '/etc/absent')).failure, /^NO_FILE/)
  const archive = await read(['linux'], 'tar', '/etc')
  // A channel that closes after its answer cancels the reading.
  archive.reading.cancel()
  t.is(unpacked(archive.content).text('version'), 'current')
  const file = await read(['linux'], 'get', '/etc/version')
  t.is(String(file.content), 'current\n')
  t.deepEqual(readers(), [linux, windows])

  await read(['volume'], 'ls', '/')
  t.deepEqual(
    readers().map((pid) => [linux, windows].indexOf(pid)),
    [0, -1],
  )
  file.reading.dismiss?.()
  await until('the reader to end', () => !readers().includes(linux ?? ''))
})
