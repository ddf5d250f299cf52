/** Disk images in the forms in which people have them: the same disk comes out of each, or a refusal that says why. */
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { copyFile, mkdtemp, open, readdir, readFile, rm, stat, truncate, writeFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { qemuImageReader } from '../../../../node/drivers/qemu/image-reader.ts'
import type { Outcome } from '../../../../protocols/outcome.ts'
import { openChunkStore } from '../../../../storage/files/chunks/chunk-store.ts'
import { materialise } from '../../../../storage/files/export/export.ts'
import { importImage, type Ingested, type Stores } from '../../../../storage/files/import/ingest.ts'
import { openManifestStore } from '../../../../storage/files/manifests/manifest-store.ts'
import type { ImageFormat } from '../../../../storage/images/image-reader.ts'
import { buildGuestImage } from '../../../guest/guest.ts'
import { folderOf } from '../../../storage/folder.ts'
import { valueOf } from '../../drivers/qemu/outcome.ts'
import { refusalOf } from '../../../refusals.ts'

const MIB = 1024 ** 2
const BYTES = 6 * MIB

type Wanted = { readonly format?: ImageFormat | 'auto'; readonly file?: string; readonly checksum?: string }
type Scene = {
  readonly folder: string
  readonly raw: string
  readonly run: (tool: string, ...args: string[]) => Buffer
  readonly convert: (to: string, name: string, ...options: string[]) => string
  readonly bring: (path: string, wanted?: Wanted) => Promise<Outcome<Ingested>>
  /** The disk of an image. */
  readonly disk: (outcome: Outcome<Ingested>) => Promise<Buffer>
}

/** One store for all tests: a disk that is here is only hashed. */
let stores: Stores
let place = ''

test.before(async () => {
  place = await mkdtemp(join(tmpdir(), 'godwit-test-'))
  const chunks = valueOf(await openChunkStore(join(place, 'chunks')))
  stores = { chunks, manifests: valueOf(await openManifestStore(join(place, 'manifests'))) }
  await buildGuestImage(join(place, 'disk.raw'), { bytes: BYTES, randomBytes: MIB, seed: 3 })
})

test.after.always(() => rm(place, { recursive: true, force: true }))

async function sceneOf(t: ExecutionContext): Promise<Scene> {
  const folder = await folderOf(t)
  const scratch = await folderOf(t)
  const raw = join(folder, 'disk.raw')
  const run = (tool: string, ...args: string[]): Buffer => execFileSync(tool, args, { cwd: folder })
  run('cp', '--sparse=always', join(place, 'disk.raw'), raw)
  return {
    folder,
    raw,
    run,
    convert(to, name, ...options) {
      run('qemu-img', 'convert', '-f', 'raw', '-O', to, ...options, raw, name)
      return join(folder, name)
    },
    async bring(path, wanted = {}) {
      const outcome = await importImage({ path, format: 'auto', ...wanted }, qemuImageReader(scratch), stores)
      t.deepEqual(await readdir(scratch), [], 'temporary copies are removed')
      return outcome
    },
    async disk(outcome) {
      const path = join(folder, 'out')
      valueOf(await materialise(valueOf(outcome).manifest, stores.chunks, path))
      return readFile(path)
    },
  }
}

type Make = (scene: Scene) => string | Promise<string>
const packed =
  (tool: string, name: string): Make =>
  async ({ folder, raw, run }) => {
    await writeFile(join(folder, name), run(tool, '-c', raw))
    return join(folder, name)
  }
const inFolder =
  (name: string, make: (scene: Scene) => void): Make =>
  (scene) => {
    make(scene)
    return join(scene.folder, name)
  }

const same: readonly [what: string, make: Make][] = [
  ['a qcow2 of version 1', ({ convert }) => convert('qcow', 'a.qcow')],
  ['a VMDK', ({ convert }) => convert('vmdk', 'a.vmdk')],
  ['a VMDK of an OVA', ({ convert }) => convert('vmdk', 'a.vmdk', '-o', 'subformat=streamOptimized')],
  ['a VDI', ({ convert }) => convert('vdi', 'a.vdi')],
  ['a VHDX', ({ convert }) => convert('vhdx', 'a.vhdx')],
  ['a VHD', ({ convert }) => convert('vpc', 'a.vhd', '-o', 'force_size')],
  ['a fixed VHD', ({ convert }) => convert('vpc', 'a.vhd', '-o', 'subformat=fixed,force_size')],
  ['a disk packed with gzip', packed('gzip', 'disk.img.gz')],
  ['a disk packed with xz', packed('xz', 'disk.img.xz')],
  ['a disk packed with zstd', packed('zstd', 'disk.img.zst')],
  ['a disk packed with bzip2', packed('bzip2', 'disk.img.bz2')],
  [
    'a qcow2 packed with xz',
    inFolder('a.qcow2.xz', ({ convert, run }) => run('xz', convert('qcow2', 'a.qcow2'))),
  ],
  [
    'an OVA',
    inFolder('vm.ova', ({ convert, run }) => {
      convert('vmdk', 'vm-disk1.vmdk', '-o', 'subformat=streamOptimized')
      run('sh', '-c', 'echo "<Envelope/>" > vm.ovf')
      run('tar', '--format=ustar', '-cf', 'vm.ova', 'vm.ovf', 'vm-disk1.vmdk')
    }),
  ],
  [
    'an OVA whose disk is packed',
    inFolder('vm.ova', ({ convert, run }) => {
      run('gzip', convert('vmdk', 'vm-disk1.vmdk', '-o', 'subformat=streamOptimized'))
      run('sh', '-c', 'echo "<Envelope/>" > vm.ovf')
      run('tar', '--format=ustar', '-cf', 'vm.ova', 'vm.ovf', 'vm-disk1.vmdk.gz')
    }),
  ],
  [
    'a Vagrant box',
    inFolder('debian.box', ({ convert, run }) => {
      convert('qcow2', 'box.img')
      run('sh', '-c', 'echo "{}" > metadata.json; echo "# ruby" > Vagrantfile')
      run('tar', '-czf', 'debian.box', './metadata.json', './Vagrantfile', './box.img')
    }),
  ],
  ...(
    [
      ['as GNU tar does it', '--format=oldgnu'],
      ['with attributes', '--format=posix'],
      ['with attributes in the header', '--format=posix', '--sparse-version=0.1'],
    ] as const
  ).map(([how, ...options]): [string, Make] => [
    `the archive of a sparse disk, ${how}`,
    inFolder('image.tar.gz', ({ run }) => run('tar', ...options, '-Sczf', 'image.tar.gz', 'disk.raw')),
  ]),
  [
    'a plain archive of a sparse disk',
    inFolder('image.tar', ({ run }) => run('tar', '--format=oldgnu', '-Scf', 'image.tar', 'disk.raw')),
  ],
]

for (const [what, make] of same)
  test(`the disk comes out of ${what}`, async (t) => {
    const scene = await sceneOf(t)
    const path = await make(scene)
    t.true((await scene.disk(await scene.bring(path))).equals(await readFile(scene.raw)))
  })

const cut =
  (make: Make, share = 0.5): Make =>
  async (scene) => {
    const path = await make(scene)
    await truncate(path, Math.floor((await stat(path)).size * share))
    return path
  }

const bytes =
  (content: Buffer): Make =>
  async ({ folder }) => {
    await writeFile(join(folder, 'file'), content)
    return join(folder, 'file')
  }

const refused: readonly [what: string, make: Make, why: RegExp][] = [
  ['a qcow2 that is cut short', cut(({ convert }) => convert('qcow2', 'a.qcow2')), /cut short/],
  ['a VMDK that is cut short', cut(({ convert }) => convert('vmdk', 'a.vmdk')), /cut short/],
  ['a VDI that is cut short', cut(({ convert }) => convert('vdi', 'a.vdi')), /cut short/],
  ['a VHD that is cut short', cut(({ convert }) => convert('vpc', 'a.vhd')), /truncated/],
  ['a packed disk that is cut short', cut(packed('gzip', 'a.gz')), /damaged or cut short: gzip says/],
  [
    'an archive that is cut short',
    cut(inFolder('a.tar', ({ run }) => run('tar', '-cf', 'a.tar', 'disk.raw'))),
    /cut short/,
  ],
  [
    'a VMDK whose data is elsewhere',
    ({ convert }) => convert('vmdk', 'a b.vmdk', '-o', 'subformat=monolithicFlat'),
    /in other files.*qemu-img convert -f vmdk -O qcow2 '.*a b.vmdk' NEW.qcow2/,
  ],
  [
    'an archive with two disks',
    inFolder('two.tar', ({ convert, run }) => {
      convert('qcow2', 'a.qcow2')
      run('tar', '-cf', 'two.tar', 'disk.raw', 'a.qcow2')
    }),
    /--file: disk.raw, a.qcow2/,
  ],
  [
    'a packed archive with two disks',
    inFolder('two.tgz', ({ convert, run }) => {
      convert('qcow2', 'a.qcow2')
      run('tar', '-czf', 'two.tgz', 'disk.raw', 'a.qcow2')
    }),
    /--file: disk.raw, a.qcow2/,
  ],
  [
    'an archive of text',
    inFolder('t.tar', ({ run }) => {
      run('sh', '-c', 'echo hello > hello.txt')
      run('tar', '-cf', 't.tar', 'hello.txt')
    }),
    /archive without a disk/,
  ],
  [
    'a page that a browser saved',
    async ({ folder }) => {
      await writeFile(join(folder, 'p.qcow2'), '<!DOCTYPE html><title>404</title><p>Not found</p>')
      return join(folder, 'p.qcow2')
    },
    /web page, and no disk: "404 Not found"/,
  ],
  ['text of Windows', bytes(Buffer.from(`\ufeff${'notes\r\n'.repeat(100)}`, 'utf16le')), /it is text/],
  ['a single byte', bytes(Buffer.from('x')), /it is text/],
  [
    'a disk image of macOS',
    bytes(Buffer.concat([Buffer.alloc(4_096, 1), Buffer.from('koly'), Buffer.alloc(508)])),
    /macOS; .*qemu-img convert -f dmg/,
  ],
]

for (const [what, make, why] of refused)
  test(`no image is made of ${what}`, async (t) => {
    const scene = await sceneOf(t)
    const outcome = await scene.bring(await make(scene))
    t.regex(refusalOf(outcome), why)
  })

test('--file chooses a disk of an archive, and --format raw takes any bytes', async (t) => {
  const { bring, convert, disk, folder, raw, run } = await sceneOf(t)
  convert('qcow2', 'a.qcow2')
  run('tar', '-cf', 'two.tar', 'disk.raw', 'a.qcow2')
  const archive = join(folder, 'two.tar')
  t.true((await disk(await bring(archive, { file: 'a.qcow2' }))).equals(await readFile(raw)))
  t.true((await disk(await bring(archive, { format: 'raw' }))).equals(await readFile(archive)))
  const text = join(folder, 'text')
  await writeFile(text, 'text'.repeat(100))
  const outcome = await bring(text, { format: 'raw' })
  t.is((await disk(outcome)).toString().replaceAll('\0', ''), 'text'.repeat(100))
  t.deepEqual(outcome.ok && outcome.value.notes, [
    'its size is no multiple of 512 bytes: 112 zeros were added at its end',
  ])
})

test('the checksum is that of the file as published, packed or not', async (t) => {
  const scene = await sceneOf(t)
  const path = await packed('zstd', 'a.zst')(scene)
  const sum = createHash('sha512')
    .update(await readFile(path))
    .digest('hex')
  t.true((await scene.bring(path, { checksum: `sha512:${sum.toUpperCase()}` })).ok)
  const other = await scene.bring(path, { checksum: `sha512:${'0'.repeat(128)}` })
  t.regex(refusalOf(other), new RegExp(`sha512 is ${sum}, not 0+`))
})

test('a file that grows while it is read is refused', async (t) => {
  const { bring, folder, raw } = await sceneOf(t)
  const path = join(folder, 'growing.raw')
  await copyFile(raw, path)
  const file = await open(path, 'a')
  const over = new AbortController()
  const writing = (async () => {
    while (!over.signal.aborted) await file.write(Buffer.alloc(512, 1))
  })()
  const outcome = await bring(path)
  over.abort()
  await writing
  await file.close()
  t.regex(refusalOf(outcome), /changed while it was read/)
})

/** Sends a file as the command line sends its standard input. */
function pipe(t: ExecutionContext, folder: string, content: Buffer, isWhole: boolean): string {
  const path = join(folder, 'in')
  const server = createServer((socket) => {
    for (let at = 0; at < content.length; at += 100_000) {
      const part = content.subarray(at, at + 100_000)
      const head = Buffer.alloc(4)
      head.writeUInt32BE(part.length)
      socket.write(Buffer.concat([head, part]))
    }
    socket.end(isWhole ? Buffer.alloc(4) : Buffer.alloc(0))
  }).listen(path)
  t.teardown(() => server.close())
  return `pipe+unix:///?socket=${encodeURIComponent(path)}`
}

test('a stream is imported in any form, and refused when its sender ends early', async (t) => {
  const { bring, convert, disk, raw } = await sceneOf(t)
  for (const path of [raw, convert('qcow2', 'a.qcow2')]) {
    const content = await readFile(path)
    const checksum = `sha256:${createHash('sha256').update(content).digest('hex')}`
    const outcome = await bring(pipe(t, await folderOf(t), content, true), { checksum })
    t.true((await disk(outcome)).equals(await readFile(raw)), path)
    const early = await bring(pipe(t, await folderOf(t), content, false))
    t.regex(refusalOf(early), /ended early/)
  }
})
