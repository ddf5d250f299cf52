/**
 * Builds and checks the disk of the fault trial. The small Linux guest comes first, and 1 GiB of blocks that do not compress follows:
 *
 *   a block of the image   its number, the sum of its other words, and noise
 *   a row                  the word "row " and the row's number, repeated
 *
 * The guest (ledger.pl) scatters its rows over these blocks with synchronous writes, and reads another block before each row. So it keeps
 * reading and overwriting chunks that its host lacks.
 */
import { createCipheriv } from 'node:crypto'
import { appendFileSync, closeSync, openSync, readSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { smallImage } from '../../guest/server-image.ts'
import { run } from '../../lab/namespaces.ts'

const BLOCK_BYTES = 4_096
const BLOCKS = 2 ** 18
/** The stride is odd, so no two rows share a block. */
const STRIDE = 40_503
/** The root partition of test/guest/small-linux.sh begins here. */
const ROOT_OFFSET = 25 * 1024 ** 2
const COPY_MS = 300_000

export async function buildRowDisk(folder: string): Promise<string> {
  const path = join(folder, 'rows.raw')
  const inittab = join(folder, 'inittab')
  await run([`cp --sparse=always '${await smallImage()}' ${path}`], COPY_MS)
  const ledger = `/usr/bin/perl /bin/ledger ${statSync(path).size} ${BLOCKS} ${STRIDE}`
  writeFileSync(
    inittab,
    `::sysinit:/bin/start database\nttyS0::respawn:${ledger}\n::shutdown:/bin/umount -ar\n`,
  )
  const edits = [
    'rm /etc/inittab',
    `write ${inittab} /etc/inittab`,
    `write ${join(import.meta.dirname, 'ledger.pl')} /bin/ledger`,
  ]
  await run(edits.map((edit) => `debugfs -w -R '${edit}' '${path}?offset=${ROOT_OFFSET}'`))
  const file = openSync(path, 'a')
  for (const block of imageBlocks()) appendFileSync(file, block)
  closeSync(file)
  return path
}

/** Reads the disk of a stopped VM with `qemu-img`, and compares every block behind the guest's system. */
export async function checkRowDisk(
  overlay: string,
  folder: string,
  committed: number,
): Promise<{ lostRows: number; wrongBlocks: number }> {
  const path = join(folder, 'result.raw')
  await run([`qemu-img convert -O raw ${overlay} ${path}`], COPY_MS)
  const start = statSync(path).size - BLOCKS * BLOCK_BYTES
  // The guest may have written one more row than it has reported.
  const rows = new Map(
    Array.from({ length: committed + 1 }, (_, at) => [((at + 1) * STRIDE) % BLOCKS, at + 1]),
  )
  const found = Buffer.alloc(BLOCK_BYTES)
  const file = openSync(path, 'r')
  const result = { lostRows: 0, wrongBlocks: 0 }
  for (const original of imageBlocks()) {
    const number = original.readUInt32LE(0)
    readSync(file, found, 0, BLOCK_BYTES, start + number * BLOCK_BYTES)
    const row = rows.get(number)
    if (row !== undefined && found.equals(rowBlock(row))) continue
    if (row !== undefined && row <= committed) result.lostRows++
    else if (!found.equals(original)) result.wrongBlocks++
  }
  closeSync(file)
  return result
}

function* imageBlocks(): Generator<Buffer> {
  const cipher = createCipheriv('aes-128-ctr', Buffer.alloc(16, 2), Buffer.alloc(16))
  const zeros = Buffer.alloc(BLOCK_BYTES)
  for (let number = 0; number < BLOCKS; number++) {
    const block = cipher.update(zeros)
    let sum = 0
    for (let at = 8; at < BLOCK_BYTES; at += 4) sum = (sum + block.readInt32LE(at)) | 0
    block.writeUInt32LE(number, 0)
    block.writeInt32LE(sum, 4)
    yield block
  }
}

function rowBlock(row: number): Buffer {
  const record = Buffer.from('row ....')
  record.writeUInt32LE(row, 4)
  return Buffer.alloc(BLOCK_BYTES, record)
}
