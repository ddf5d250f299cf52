/** The thread that reads and writes a disk for load.ts. It uses blocking calls with direct I/O, so it waits for nothing but the disk. */
import { createHash, randomFillSync, randomInt } from 'node:crypto'
import { closeSync, constants, fdatasyncSync, fstatSync, openSync, readSync, writeSync } from 'node:fs'
import { parentPort, workerData } from 'node:worker_threads'
import type { Commit, Order, Pattern } from './load.ts'

const BLOCK_BYTES = 4_096
const READ_BYTES = 1024 ** 2
/** The log takes the first 16 MiB after the boot sector's block. */
const LOG_BLOCKS = 4_096

const { order, path, stop } = workerData as { order: Order; path: string; stop: Int32Array }
const file = openSync(path, constants.O_RDWR | constants.O_DIRECT)
const { size } = fstatSync(file)
const result = order.kind === 'write' ? write(order) : read(order.isHashed)
closeSync(file)
parentPort?.postMessage(result)

/** A commit that takes longer than its turn delays all later commits, as it does for a client that waits for each. */
function write({ count = Infinity, everyMs, hasLog, isFlushed, randomBlocks }: Pattern): Commit[] {
  const data = Buffer.alloc(BLOCK_BYTES)
  const writeBlock = (block: number): number =>
    writeSync(file, randomFillSync(data), 0, BLOCK_BYTES, block * BLOCK_BYTES)
  const commits: Commit[] = []
  let dueMs = performance.now()
  while (commits.length < count && Atomics.wait(stop, 0, 0, dueMs - performance.now()) === 'timed-out') {
    const beganMs = performance.now()
    if (hasLog) writeBlock(1 + (commits.length % LOG_BLOCKS))
    for (let nth = 0; nth < randomBlocks; nth++) writeBlock(randomInt(1 + LOG_BLOCKS, size / BLOCK_BYTES))
    if (isFlushed) fdatasyncSync(file)
    const tookMs = performance.now() - beganMs
    commits.push({ atMs: Date.now() - tookMs, tookMs })
    dueMs = Math.max(dueMs + everyMs, performance.now())
  }
  fdatasyncSync(file)
  return commits
}

function read(isHashed: boolean): { seconds: number; hash: string } {
  const data = Buffer.alloc(READ_BYTES)
  const hash = createHash('sha1')
  const beganMs = performance.now()
  for (let at = 0; at < size; at += READ_BYTES) {
    const bytes = readSync(file, data, 0, READ_BYTES, at)
    if (isHashed) hash.update(data.subarray(0, bytes))
  }
  return { seconds: (performance.now() - beganMs) / 1_000, hash: hash.digest('hex') }
}
