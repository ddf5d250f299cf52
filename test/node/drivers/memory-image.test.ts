/** The memory of a snapshot as an image. */
import test from 'ava'
import { MemoryImageWriter, memoryStream } from '../../../node/drivers/qemu/memory-image.ts'
import { head, part, section } from '../../migration/ram/guest-stream.ts'

const PAGE = 4_096

/** Of 2,100 pages in two blocks, which are zeros but for those with these numbers. */
function streamOf(used: readonly number[]): Buffer {
  const pages = Array.from({ length: 2_100 }, (_, at) => ({
    block: at < 2_090 ? 'pc.ram' : 'vga.vram',
    page: at % 2_090,
    content: used.includes(at) ? Buffer.alloc(PAGE, `page ${at}`) : undefined,
  }))
  return Buffer.concat([
    head(),
    part(pages.slice(0, 700)),
    part(pages.slice(700), true),
    section(4, 9, Buffer.from('a device')),
  ])
}

function imageOf(stream: Buffer): Buffer {
  const writer = new MemoryImageWriter()
  const writes = [
    ...writer.feed(stream.subarray(0, 5_001)),
    ...writer.feed(stream.subarray(5_001)),
    ...writer.end(),
  ]
  const image = Buffer.alloc(Math.max(...writes.map(({ content, position }) => position + content.length)))
  for (const { content, position } of writes) image.set(content, position)
  return image
}

async function streamIn(image: Buffer): Promise<Buffer> {
  const read = (at: number, length: number): Promise<Buffer> =>
    Promise.resolve(Buffer.from(image.subarray(at, at + length)))
  const parts: Buffer[] = []
  for await (const each of memoryStream({ bytes: image.length, read })) parts.push(each)
  return Buffer.concat(parts)
}

test('a page has its place whatever the others hold, and the stream comes back byte for byte', async (t) => {
  for (const used of [[2_095], [0, 3, 1_023, 2_090, 2_095]]) {
    const stream = streamOf(used)
    const image = imageOf(stream)
    t.is(image.indexOf('page 2095'), 2_095 * PAGE)
    t.true((await streamIn(image)).equals(stream))
  }
  await t.throwsAsync(streamIn(Buffer.alloc(PAGE)), { message: /format is unknown/ })
})
