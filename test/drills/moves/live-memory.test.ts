/**
 * A guest that counts moves from one QEMU to another while it runs. Its memory crosses as frames, and it counts on. Uses the
 * QEMU that PATH finds first, so that others can be tried.
 *
 * Under TCG, and only there, QEMU 7.2 loses writes while it migrates, with or without this codec: of a busy Debian server up
 * to ten pages arrive in an older version, and its kernel may crash. QEMU 10.0 loses none. This guest writes to few pages.
 */
import { spawn, type ChildProcess } from 'node:child_process'
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { connect, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import test from 'ava'
import { BlockIndex, blockFinder } from '../../../migration/ram/block-finder.ts'
import { MemoryDecoder, type ReadBlocks } from '../../../migration/ram/decoder.ts'
import { MemoryEncoder } from '../../../migration/ram/encoder.ts'
import { Versions } from '../../../migration/ram/versions.ts'
import { commandLine } from '../../../node/drivers/qemu/command-line.ts'
import { connectQmp, type Qmp } from '../../../node/drivers/qemu/qmp.ts'
import { BLOCK_BYTES, fingerprintsOf } from '../../../storage/images/fingerprint.ts'
import { realUntil } from '../../contracts/until.ts'
import { buildGuestImage, heartbeats } from '../../guest/guest.ts'
import { machineConfig } from '../../node/drivers/qemu/machines.ts'

const MIB = 1024 * 1024
const VERSION_BYTES = 16 * MIB

const folder = mkdtempSync(join(tmpdir(), 'godwit-live-'))
const disk = join(folder, 'disk.raw')
const qemus: ChildProcess[] = []
test.after.always(() => {
  for (const qemu of qemus) qemu.kill('SIGKILL')
  rmSync(folder, { recursive: true, force: true })
})

type Host = { readonly qmp: Qmp; readonly counts: () => number[] }

/** Starts the same machine at each end. They share the disk, which QEMU hands over. */
async function start(name: string, more: readonly string[] = []): Promise<Host> {
  const at = (file: string): string => join(folder, `${name}-${file}`)
  const paths = {
    qmp: at('qmp'),
    console: at('console'),
    screen: at('screen'),
    agent: at('agent'),
    serialLog: at('serial.log'),
    pidFile: at('pid'),
  }
  const machine = machineConfig({
    disks: [{ path: disk, format: 'raw' }],
    spec: { memoryMiB: 64, machine: 2 },
  })
  qemus.push(
    spawn('qemu-system-x86_64', [...commandLine(machine, paths, 'tcg'), ...more], { stdio: 'inherit' }),
  )
  // QEMU opens it after it listens for QMP.
  await realUntil(() => existsSync(paths.serialLog), 30_000)
  return {
    qmp: await connectQmp(paths.qmp, name),
    counts: () =>
      heartbeats(readFileSync(paths.serialLog, 'latin1').split('\n')).flatMap(({ kind, count }) =>
        kind === 'count' ? [count] : [],
      ),
  }
}

test('a guest counts on in another QEMU', async (t) => {
  await buildGuestImage(disk, { bytes: 32 * MIB, randomBytes: 8 * MIB, seed: 1 })
  const image = readFileSync(disk)
  const read: ReadBlocks = (references) =>
    Buffer.concat(
      references.map(({ block }) => image.subarray(block * BLOCK_BYTES, (block + 1) * BLOCK_BYTES)),
    )
  const index = new BlockIndex()
  index.add(0, 0, fingerprintsOf(image))
  const encoder = new MemoryEncoder(blockFinder(index, read), new Versions(VERSION_BYTES))
  const decoder = new MemoryDecoder(read, new Versions(VERSION_BYTES))

  const source = await start('source')
  await realUntil(() => source.counts().length > 5, 60_000)
  const incoming = join(folder, 'incoming')
  const destination = await start('destination', ['-incoming', `unix:${incoming}`])

  const outgoing = join(folder, 'outgoing')
  let streamBytes = 0
  let frameBytes = 0
  const moved = Promise.withResolvers<void>()
  const server = createServer((socket) => {
    const frames = async function* (pieces: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
      for await (const piece of pieces) {
        streamBytes += piece.length
        yield* encoder.feed(piece)
      }
      yield* encoder.end()
    }
    const stream = async function* (encoded: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
      for await (const frame of encoded) {
        frameBytes += frame.length
        yield decoder.decode(frame)
      }
    }
    pipeline(stream(frames(socket)), connect(incoming)).then(moved.resolve, moved.reject)
  })
  await new Promise<void>((resolve) => void server.listen(outgoing, resolve))
  await source.qmp.execute('migrate', { uri: `unix:${outgoing}` })
  await moved.promise
  server.close()
  t.true(decoder.isComplete)

  await realUntil(() => destination.counts().length > 5, 30_000)
  const before = source.counts()
  const after = destination.counts()
  const last = before.at(-1) as number
  t.deepEqual(
    after.slice(0, 5),
    [1, 2, 3, 4, 5].map((more) => last + more),
  )
  t.log(`${streamBytes} bytes of QEMU's stream crossed as ${frameBytes}`)
  t.true(frameBytes < streamBytes / 3)
})
