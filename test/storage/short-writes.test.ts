import type { FileHandle } from 'node:fs/promises'
import { Readable } from 'node:stream'
import test from 'ava'
import { ByteStream } from '../../storage/files/import/byte-stream.ts'
import { writeWithHoles } from '../../storage/files/system/holes.ts'

test('the rest of a short write is written, and does not become a hole', async (t) => {
  const content = Buffer.from('more than one write takes')
  const stored = Buffer.alloc(content.length)
  const file = {
    write: (bytes: Buffer, from: number, length: number, position: number) =>
      Promise.resolve({ bytesWritten: bytes.copy(stored, position, from, from + Math.min(length, 7)) }),
    truncate: () => Promise.resolve(),
  }
  await writeWithHoles(file as unknown as FileHandle, new ByteStream(Readable.from([content])))
  t.deepEqual(stored, content)
})
