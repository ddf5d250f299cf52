/** Image files that are not what they say, formats, and a disk that is full. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import test from 'ava'
import type { ImageView, JobView, PruneItem } from '../../node/rpc/views.ts'
import { decodeSnapshotFile } from '../../storage/snapshot-file.ts'
import { buildGuestImage } from '../guest/guest.ts'
import { noise } from '../noise.ts'
import { itemOf, Mesh, must, names, type Peer, type Ran, until } from './support.ts'

const MIB = 1024 ** 2
const mesh = new Mesh()
let crane: Peer

test.before(async () => {
  crane = await mesh.peer('crane', 'harbour', { operators: true })
  await mesh.form(crane)
})
test.after.always(() => mesh.close())

const images = (): Promise<ImageView[]> => mesh.ask<ImageView[]>(crane, 'image.list')
const file = (name: string): string => join(mesh.folder, name)

const bad: [what: string, format: string, make: (path: string) => void, why: RegExp][] = [
  [
    'a qcow2 header on garbage',
    'auto',
    (path) =>
      writeFileSync(path, Buffer.concat([Buffer.from('QFI\xfb\0\0\0\x03', 'latin1'), noise(MIB, 'damaged')])),
    /./,
  ],
  ['an empty file', 'auto', (path) => writeFileSync(path, ''), /./],
  [
    'text that is said to be qcow2',
    'qcow2',
    (path) => writeFileSync(path, 'hello, world'.repeat(512)),
    /qcow2/,
  ],
  ['a folder', 'auto', (path) => mkdirSync(path), /no file/],
  [
    'a qcow2 file on top of another',
    'auto',
    (path) => {
      writeFileSync(`${path}.base`, Buffer.alloc(MIB))
      execFileSync('qemu-img', ['create', '-q', '-f', 'qcow2', '-b', `${path}.base`, '-F', 'raw', path])
    },
    /backing file/,
  ],
]

test.serial('what is no image is refused before anything is stored', async (t) => {
  for (const [index, [what, format, make, why]] of bad.entries()) {
    const path = file(`bad${index}`)
    make(path)
    const ran = await mesh.godwit(crane, [
      'image',
      'import',
      `bad${index}`,
      path,
      '--format',
      format,
      '-o',
      'json',
    ])
    t.is(ran.code, 2, `${what}: ${ran.err}`)
    t.like(ran.error, { code: 'IMAGE_INVALID', exit: 2 }, what)
    t.regex(ran.error?.message ?? '', why, what)
    t.true(ran.error?.message.includes(path), what)
  }
  t.deepEqual(await images(), [])
  t.deepEqual(names(join(crane.folder, 'manifests')), ['paired'])
  t.deepEqual(names(join(crane.folder, 'scratch')), [])
})

test.serial('a file that is not there is named', async (t) => {
  const ran = await mesh.godwit(crane, ['image', 'import', 'gone', file('gone'), '-o', 'json'])
  t.is(ran.code, 1)
  t.true(ran.error?.message.includes(file('gone')), ran.err)
})

test.serial('an import from outside that was interrupted is listed by prune, and goes with it', async (t) => {
  const server = createServer((_, response) => {
    response.writeHead(200, { 'content-length': 3 * MIB })
    response.write(noise(2 * MIB, 'served'))
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  t.teardown(() => {
    server.closeAllConnections()
    server.close()
  })
  const path = `http://127.0.0.1:${(server.address() as AddressInfo).port}/disk.raw`
  const { job } = await mesh.ask<{ job: string }>(crane, 'image.import', { name: 'half', path })
  const shown = (): Promise<JobView> => mesh.ask<JobView>(crane, 'job.show', { name: job })
  await until('most of it to be here', async () => (await shown()).doneBytes >= 7 * (MIB / 4))
  const prune = (dryRun: boolean) => mesh.ask<PruneItem[]>(crane, 'image.prune', { dryRun, force: false })
  t.deepEqual(
    (await prune(true)).map(({ kind }) => kind),
    ['chunks'],
    'not while it is under way',
  )
  must(await mesh.godwit(crane, ['job', 'cancel', job]))
  await until('its end', async () => (await shown()).state !== 'running')
  for (const dryRun of [true, false]) {
    const [item, room] = await prune(dryRun)
    t.like(item, { kind: 'import', name: path, drops: true })
    t.true((item?.bytes ?? 0) > MIB && (room?.bytes ?? 0) > MIB, `${item?.bytes}, ${room?.bytes}`)
  }
  t.deepEqual(
    (await prune(true)).map(({ kind, bytes }) => [kind, bytes]),
    [['chunks', 0]],
  )
})

test.serial('qcow2 is imported, and exported byte-identical as raw', async (t) => {
  const raw = file('disk.raw')
  const qcow2 = file('disk.qcow2')
  const out = file('out.raw')
  await buildGuestImage(raw, { bytes: 48 * MIB, randomBytes: 3 * MIB, seed: 5 })
  execFileSync('qemu-img', ['convert', '-f', 'raw', '-O', 'qcow2', '-c', raw, qcow2])
  must(await mesh.godwit(crane, ['image', 'import', 'from-qcow2', qcow2]))
  must(await mesh.godwit(crane, ['image', 'import', 'from-raw', raw]))
  must(await mesh.godwit(crane, ['image', 'export', 'from-qcow2', out]))
  t.true(readFileSync(out).equals(readFileSync(raw)))
  const [a, b] = await images()
  t.is(a?.id, b?.id)
  must(await mesh.godwit(crane, ['image', 'verify', 'from-qcow2']))
})

test.serial('a name gets new versions, another name, and is removed', async (t) => {
  const disk = (seed: number): Uint8Array => Buffer.alloc(4_096, seed)
  const bring = (name: string, seed: number, ...flags: string[]) =>
    mesh.godwit(crane, ['image', 'import', name, '-', '--format', 'raw', ...flags], { input: disk(seed) })
  must(await bring('ubuntu-24.04', 1))
  t.like(await bring('ubuntu-24.04', 2), { code: 4 })
  must(await bring('ubuntu-24.04', 2, '--replace'))
  must(await bring('ubuntu-24.04', 3, '--replace'))
  const listed = async (): Promise<string[]> =>
    (await images()).map(({ name }) => name).filter((name) => name.startsWith('ubuntu'))
  t.deepEqual(await listed(), ['ubuntu-24.04', 'ubuntu-24.04~1', 'ubuntu-24.04~2'])
  const out = file('first.raw')
  must(await mesh.godwit(crane, ['image', 'export', 'ubuntu-24.04~2', out]))
  t.deepEqual(readFileSync(out), disk(1))

  must(await mesh.godwit(crane, ['image', 'rename', 'ubuntu-24.04', 'ubuntu']))
  t.like(await mesh.godwit(crane, ['image', 'rm', 'ubuntu~1']), { code: 2 }, 'scripts need --yes')
  must(await mesh.godwit(crane, ['image', 'rm', 'ubuntu~1', '--yes']))
  t.deepEqual(await listed(), ['ubuntu', 'ubuntu~1'])
  must(await mesh.godwit(crane, ['image', 'rm', 'ubuntu', '--yes']))
  t.deepEqual(await listed(), [])
})

test.serial('an image is exported as qcow2, and to standard output', async (t) => {
  const raw = file('whole.raw')
  const qcow2 = file('whole.img')
  const back = file('back.raw')
  await buildGuestImage(raw, { bytes: 40 * MIB + 512, randomBytes: 2 * MIB, seed: 6 })
  must(await mesh.godwit(crane, ['image', 'import', 'whole', raw]))
  must(await mesh.godwit(crane, ['image', 'export', 'whole', qcow2, '--format', 'qcow2']))
  execFileSync('qemu-img', ['check', '-q', '-f', 'qcow2', qcow2])
  execFileSync('qemu-img', ['convert', '-f', 'qcow2', '-O', 'raw', qcow2, back])
  t.true(readFileSync(back).equals(readFileSync(raw)))

  const text = 'a disk of text\n'.repeat(100).padEnd(2_048, '.')
  must(await mesh.godwit(crane, ['image', 'import', 'text', '-', '--format', 'raw'], { input: text }))
  const ran = must(await mesh.godwit(crane, ['image', 'export', 'text', '-']))
  t.is(ran.out, text)
})

test.serial('from a laptop, a command reads and writes the files of the laptop', async (t) => {
  const env = { GODWIT_OPERATOR_FILE: file('operator.json') }
  const laptop = (...args: string[]): Promise<Ran> =>
    mesh.godwit(crane, ['--peer', 'crane', ...args, '-o', 'json'], { env })
  let token = ''
  await until('the mesh to know operators', async () => {
    const made = await mesh.try<{ token: string }>(crane, 'token.create-operator', {
      expiryMs: 600_000,
      rights: { role: 'admin' },
    })
    if (made.ok) ({ token } = made.value)
    return made.ok
  })
  await until('the port for them', async () => {
    const { code } = await mesh.godwit(crane, ['login'], { env, input: token })
    return code === 0
  })

  const snapshot = file('mesh.snap')
  const saved = must(await laptop('raft', 'snapshot', 'save', snapshot))
  t.like(itemOf(saved), { group: 'mesh', path: snapshot, bytes: statSync(snapshot).size })
  t.is(statSync(snapshot).mode & 0o777, 0o600)
  t.is(decodeSnapshotFile(readFileSync(snapshot), snapshot).group, 'mesh')

  const raw = file('laptop.raw')
  const torrent = file('laptop.torrent')
  const back = file('laptop.img')
  const disk = Buffer.concat([noise(MIB, 'start'), Buffer.alloc(8 * MIB), noise(512, 'end')])
  writeFileSync(raw, disk)
  must(await laptop('image', 'import', 'laptop', raw, '--format', 'raw'))
  const published = must(
    await laptop('image', 'publish', 'laptop', '--torrent', torrent, '--listen', '127.0.0.1:0'),
  )
  const { result } = itemOf<JobView>(published)
  t.is(result['torrent'], torrent)
  const seeder = String(result['address'])
  must(await laptop('image', 'import', 'again', torrent, '--peer', seeder, '--format', 'raw'))
  must(await laptop('image', 'export', 'again', back))
  t.true(readFileSync(back).equals(disk))
  t.true(statSync(back).blocks * 512 < 4 * MIB, 'zeros take no room')
})
