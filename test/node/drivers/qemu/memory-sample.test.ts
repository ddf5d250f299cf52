/** Pages of a running guest, as QEMU's monitor prints them. */
import { spawn } from 'node:child_process'
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { connectQmp } from '../../../../node/drivers/qemu/qmp.ts'
import { addressOf, sampleMemory } from '../../../../node/drivers/qemu/transfer/memory-sample.ts'
import { until } from '../../../e2e/support.ts'
import { long } from '../../../tier.ts'

const MIB = 1024 ** 2
const GIB = 1024 ** 3
const PAGE = 4_096

long('a sample has the very bytes of its pages', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-sample-'))
  const file = join(folder, 'memory')
  const socket = join(folder, 'qmp')
  const memory = Buffer.alloc(16 * MIB)
  for (let at = 0; at < memory.length; at += 4) memory.writeUInt32LE(Math.imul(at, 2_654_435_761) >>> 0, at)
  writeFileSync(file, memory)
  const qemu = spawn('qemu-system-x86_64', [
    ...'-S -nodefaults -display none -machine q35,memory-backend=ram -m 16'.split(' '),
    ...`-object memory-backend-file,id=ram,size=16M,mem-path=${file} -qmp unix:${socket},server,wait=off`.split(
      ' ',
    ),
  ])
  t.teardown(() => {
    qemu.kill('SIGKILL')
    rmSync(folder, { recursive: true })
  })
  await until('QEMU', () => existsSync(socket))
  const qmp = await connectQmp(socket, 'web')
  const pages = await sampleMemory(qmp, memory.length, undefined, Infinity)
  const hurried = await sampleMemory(qmp, memory.length, undefined, 0)
  qmp.close()
  const expected = Array.from({ length: pages.length / PAGE }, (_, index) => addressOf(index, memory.length))
  t.true(Buffer.concat(expected.map((at) => memory.subarray(at, at + PAGE))).equals(pages))
  // A host that has no time reads every second of those pages.
  const half = expected.filter((_, index) => index % 2 === 0)
  t.true(Buffer.concat(half.map((at) => memory.subarray(at, at + PAGE))).equals(hurried))
})

test('it leaves out the addresses of devices, below 1 MiB and below 4 GiB', (t) => {
  const addresses = Array.from({ length: 1_024 }, (_, index) => addressOf(index, 8 * GIB))
  t.true(addresses.every((at) => (at >= MIB && at < 2 * GIB) || (at >= 4 * GIB && at < 10 * GIB)))
  // A quarter of the memory, without its first MiB.
  t.is(addresses.filter((at) => at < 2 * GIB).length, 256)
})
