/** Small files that stand for more than an image may have are refused at once, and the same files within the bound are read. */
import { execFileSync } from 'node:child_process'
import { open, writeFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import test, { type ExecutionContext } from 'ava'
import { UNPACKED_BYTES_FREE } from '../../../protocols/limits.ts'
import { claim } from '../../../storage/files/import/image-source.ts'
import { leastUnpackedBytes } from '../../../storage/files/import/packed-size.ts'
import { noise } from '../../noise.ts'
import { long } from '../../tier.ts'
import { folderOf } from '../folder.ts'

const TIB = 1024 ** 4

/** @returns The bytes of its disk. */
async function read(t: ExecutionContext, content: Uint8Array): Promise<number> {
  const path = join(await folderOf(t), 'image')
  await writeFile(path, content)
  const claimed = await claim(path, { format: 'auto' })
  try {
    if (claimed.source.kind !== 'stream') return 0
    await claimed.source.stream.skip(Infinity)
    return claimed.source.stream.position
  } finally {
    await claimed.release()
  }
}

/** A frame of blocks that each stand for 128 KiB of zeros. */
function zstdZeros(bytes: number, declared?: number): Buffer {
  const size = Buffer.alloc(declared === undefined ? 0 : 8)
  if (declared !== undefined) size.writeBigUInt64LE(BigInt(declared))
  const blocks = Buffer.alloc((bytes / 2 ** 17) * 4, Buffer.from([2, 0, 16, 0]))
  blocks[blocks.length - 4] = 3
  return Buffer.concat([
    Buffer.from([0x28, 0xb5, 0x2f, 0xfd, declared === undefined ? 0 : 0xc0, 0x38]),
    size,
    blocks,
  ])
}

/** An archive whose only file has these attributes, and no bytes. */
function tarWith(attributes: Readonly<Record<string, string | number>>, type = '0'): Buffer {
  const header = (kind: string, bytes: number): Buffer => {
    const block = Buffer.alloc(512)
    block.write('disk.raw')
    block.write(bytes.toString(8), 124)
    block.write(`        ${kind}`, 148)
    block.write('ustar', 257)
    block.write(`${block.reduce((sum, byte) => sum + byte, 0).toString(8)}\0`, 148)
    return block
  }
  const records = Object.entries(attributes).map(([key, value]) => ` ${key}=${value}\n`)
  const text = Buffer.alloc(512)
  text.write(records.map((record) => `${record.length + 2}${record}`).join(''))
  return Buffer.concat([header('x', 512), text, header(type, 0), Buffer.alloc(1024)])
}

test('a size in a header', async (t) => {
  const qcow2 = Buffer.alloc(512)
  qcow2.write('QFI\xfb\0\0\0\x03', 'latin1')
  qcow2.writeBigUInt64BE(BigInt(17 * TIB), 24)
  const vmdk = Buffer.alloc(512)
  vmdk.write('KDMV')
  vmdk.writeBigUInt64LE(BigInt((17 * TIB) / 512), 12)
  const sparse = tarWith({ 'GNU.sparse.size': 17 * TIB, 'GNU.sparse.map': '0,0' })
  for (const content of [qcow2, vmdk, sparse, zstdZeros(2 ** 17, 17 * TIB)])
    for (const packed of [content, gzipSync(content)])
      await t.throwsAsync(read(t, packed), {
        message: /has 18691697672192 bytes, and an image at most 16 TiB/,
      })
})

test('sizes in an archive that contradict each other', async (t) => {
  const behind = tarWith({ 'GNU.sparse.size': 512, 'GNU.sparse.map': `${17 * TIB},0` })
  await t.throwsAsync(read(t, behind), { message: /map is damaged/ })
  await t.throwsAsync(read(t, tarWith({ size: -1536 }, '5')), { message: /is damaged/ })
  t.is(await read(t, tarWith({ 'GNU.sparse.size': 2 ** 20, 'GNU.sparse.map': '0,0' })), 2 ** 20)
})

test('a few zeros that are packed twice are read', async (t) => {
  t.is(await read(t, gzipSync(zstdZeros(2 ** 24))), 2 ** 24)
})

long('gigabytes of zeros that are packed twice are refused', async (t) => {
  await t.throwsAsync(read(t, gzipSync(zstdZeros(64 * UNPACKED_BYTES_FREE))), {
    message: /packed twice.*gzip -dc FILE \| godwit image import/,
  })
})

test('terabytes of zeros that are packed twice are refused before any of them is read', async (t) => {
  const path = join(await folderOf(t), 'image')
  await writeFile(path, gzipSync(zstdZeros(TIB / 4)))
  await t.throwsAsync(claim(path, { format: 'auto' }), { message: /packed twice/ })
})

/** What `head -c BYTES /dev/zero | bzip2` prints. */
const bzip2Zeros = (bytes: number): Buffer => execFileSync('bzip2', { input: Buffer.alloc(bytes) })
const repeated = (part: Buffer, times: number): Buffer => Buffer.alloc(part.length * times, part)

test('what a packed file without a size is counted to have is never too much', async (t) => {
  const path = join(await folderOf(t), 'packed')
  const disk = Buffer.concat([noise(100_000, 1), Buffer.alloc(12 * 2 ** 20), noise(100_000, 2)])
  for (const [by, ...options] of [
    ['zstd'],
    ['zstd', '--no-check', '-9'],
    ['xz', '-0'],
    ['bzip2', '-1'],
  ] as const) {
    const packed = repeated(execFileSync(by, options, { input: disk }), 3)
    await writeFile(path, packed)
    const file = await open(path)
    const bytes = await leastUnpackedBytes(by, { file, path, part: { start: 0, length: packed.length } })
    await file.close()
    t.true(bytes > disk.length && bytes <= 3 * disk.length, `${by}: ${bytes}`)
  }
})

for (const [by, zerosOf] of [
  ['bzip2', (tebibytes: number) => repeated(bzip2Zeros(2 ** 25), tebibytes * 2 ** 15)],
  ['zstd', (tebibytes: number) => zstdZeros(tebibytes * TIB)],
] as const)
  long(`${by} without a size: 17 TiB of zeros are refused before any is read, and 15 are not`, async (t) => {
    const path = join(await folderOf(t), 'image')
    await writeFile(path, zerosOf(17))
    await t.throwsAsync(claim(path, { format: 'auto' }), {
      message: /has at least \d{14} bytes, .* at most 16 TiB/,
    })
    await writeFile(path, zerosOf(15))
    await (await claim(path, { format: 'auto' })).release()
  })

long('zeros from a pipe are refused once they have outgrown the disk of the host', async (t) => {
  const folder = await folderOf(t)
  const content = zstdZeros(1.25 * UNPACKED_BYTES_FREE)
  const head = Buffer.alloc(4)
  head.writeUInt32BE(content.length)
  const server = createServer((socket) => socket.end(Buffer.concat([head, content, Buffer.alloc(4)])))
  server.listen(join(folder, 'in'))
  t.teardown(() => server.close())
  const readWith = async (scratch: string): Promise<void> => {
    const claimed = await claim(`pipe+unix:///?socket=${folder}/in`, { format: 'auto' }, { scratch })
    t.teardown(() => claimed.release())
    if (claimed.source.kind === 'stream') await claimed.source.stream.skip(Infinity)
  }
  await t.notThrowsAsync(readWith(folder))
  // A file system without any room.
  await t.throwsAsync(readWith('/proc'), { message: /more than the disk of this host has.*zstd -dc FILE/ })
})
