/** A guest waits while its QEMU answers a request for a status, so no request may cover many scattered blocks. */
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { connect, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import test from 'ava'
import { contextOf } from '../../../../../node/drivers/qemu/disks/captures/dirty-bitmaps.ts'
import { DEPTH } from '../../../../../node/drivers/qemu/disks/captures/frozen-disks.ts'
import { ALLOCATION } from '../../../../../node/drivers/qemu/disks/captures/zeros.ts'
import { startNbdServer } from '../../../../../node/drivers/qemu/nbd-server.ts'
import type { Qmp } from '../../../../../node/drivers/qemu/qmp.ts'
import { connectNbd, type NbdExport } from '../../../../../storage/nbd/client.ts'
import { COMMAND, ONE_RUN } from '../../../../../storage/nbd/wire.ts'
import { folderOf } from '../../../../storage/folder.ts'
import { serve } from './nbd-server.ts'

const MIB = 1024 ** 2
const CONTEXTS = [ALLOCATION, DEPTH, contextOf('changes')]
/** The disk has 4 GiB. Its only data is in these 16 MiB, where base and overlay alternate. */
const SCATTERED = { start: 1_026 * MIB, end: 1_042 * MIB }
const REQUEST_MAGIC = 0x2560_9513

/** `greeting`: all that the connection has sent before its first request, with the names of its contexts. */
type Asked = { greeting: string; start: number; length: number; isOneRun: boolean }

function makeDisk(folder: string): string {
  const base = join(folder, 'base.raw')
  const overlay = join(folder, 'overlay.qcow2')
  const img = (line: string): Buffer => execFileSync('qemu-img', line.split(' '))
  img(`create -q -f raw ${base} 4G`)
  execFileSync('qemu-io', ['-f', 'raw', '-c', `write -q -P 1 ${SCATTERED.start} 16M`, base])
  img(`create -q -f qcow2 -o extended_l2=on,cluster_size=128k -b ${base} -F raw ${overlay}`)
  img(`bitmap --add -g 4096 ${overlay} changes`)
  img(`bench -w -c 256 -s 4096 -S 65536 -o ${SCATTERED.start} --pattern=2 -t unsafe ${overlay}`)
  img(`bitmap --disable ${overlay} changes`)
  return overlay
}

/** Passes a connection on to the server, and notes its requests for a status. */
function relay(client: Socket, server: string, asked: Asked[]): void {
  let greeting = ''
  client.on('data', (data: Buffer) => {
    if (data.length < 28 || data.readUInt32BE(0) !== REQUEST_MAGIC) greeting += data.toString('latin1')
    else if (data.readUInt16BE(6) === COMMAND.BLOCK_STATUS) {
      const isOneRun = (data.readUInt16BE(4) & ONE_RUN) !== 0
      asked.push({
        greeting,
        start: Number(data.readBigUInt64BE(16)),
        length: data.readUInt32BE(24),
        isOneRun,
      })
    }
  })
  const onward = connect(server)
  for (const socket of [client, onward]) socket.on('error', () => {})
  client.pipe(onward).pipe(client)
}

async function runsOf(
  disk: NbdExport,
  context: string,
): Promise<{ start: number; length: number; flags: number }[]> {
  const runs: { start: number; length: number; flags: number }[] = []
  await disk.runs(context, (run) => {
    const last = runs.at(-1)
    if (last?.flags === run.flags && last.start + last.length === run.start) last.length += run.length
    else runs.push({ ...run })
  })
  return runs
}

test('the status of a running disk is asked for one context at a time, and in small parts where blocks are scattered', async (t) => {
  const folder = await folderOf(t)
  const options = ['--format=qcow2', '--read-only', '--shared=0', '--bitmap=changes', '--allocation-depth']
  const socketPath = serve(t, folder, [...options, '--export-name=disk', makeDisk(folder)])
  const asked: Asked[] = []
  const path = join(folder, 'relay')
  const server = createServer((client) => relay(client, socketPath, asked))
  t.teardown(() => void server.close())
  const execute = async (command: string) =>
    command === 'nbd-server-start' && once(server.listen(path), 'listening')
  const open = await startNbdServer({ execute } as unknown as Qmp, path)
  const disk = await open('disk', 'disk', CONTEXTS, {})
  const direct = await connectNbd({ at: 'disk', socketPath, name: 'disk', contexts: CONTEXTS })

  for (const context of CONTEXTS) {
    t.deepEqual(await runsOf(disk, context), await runsOf(direct, context))
    const requests = asked.splice(0)
    t.true(requests.length > 0 && requests.length < 60, `${requests.length} requests for ${context}`)
    for (const { greeting, isOneRun, length, start } of requests) {
      t.deepEqual(
        CONTEXTS.filter((each) => greeting.includes(each)),
        [context],
      )
      const isAmongBlocks = start + length > SCATTERED.start && start < SCATTERED.end
      const stopsBefore = isOneRun && start < SCATTERED.start
      if (context !== contextOf('changes') && isAmongBlocks && !stopsBefore) t.true(length <= 2 * MIB)
    }
  }
  await direct.close()
  await disk.close()
  await t.throwsAsync(disk.runs(DEPTH, () => {}))
})
