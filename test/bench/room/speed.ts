/**
 * A disk of Godwit, with a scheduled point each minute and its merges, beside a plain qcow2 file with the same data. Both are in the same kind of
 * QEMU with direct I/O, which shows them as a file (FUSE). One request is in progress at a time, and every 64th write is flushed.
 */
import { execFile, execFileSync, spawn } from 'node:child_process'
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import type { CapturedDisk } from '../../../node/drivers/disks.ts'
import type { Series } from '../../../node/drivers/moment.ts'
import { connectQmp, type Qmp } from '../../../node/drivers/qemu/qmp.ts'
import { newUlid } from '../../../protocols/ids.ts'
import { toPromise } from '../../../storage/images/answer-promise.ts'
import { realUntil } from '../../contracts/until.ts'
import { buildGuestImage } from '../../guest/guest.ts'
import { HeldHost, MIB } from '../../node/drivers/qemu/held-host.ts'
import { vmNumber } from '../../node/drivers/qemu/machines.ts'

const VM = vmNumber(1)
const POINT_MS = 60_000
/** As the loop of a peer. */
const LOOK_MS = 5_000

/** Prints its requests a second. A process of its own, so that it waits for nothing but the disk. */
const LOAD = `
const fs = require('node:fs'), [path, kind, seconds] = process.argv.slice(1)
const file = fs.openSync(path, 'r+'), { size } = fs.fstatSync(file), isRead = kind === 'sequential reads'
const data = require('node:crypto').randomBytes(isRead ? 2 ** 20 : 4096), blocks = Math.floor(size / data.length)
let count = 0
for (const end = Date.now() + 1000 * seconds; Date.now() < end; count++) {
  if (isRead && count % blocks === 0) require('node:child_process').spawnSync('dd', ['if=' + path, 'iflag=nocache', 'count=0'])
  if (isRead) fs.readSync(file, data, 0, data.length, (count % blocks) * data.length)
  else fs.writeSync(file, (data.writeUInt32LE(count), data), 0, data.length, Math.floor(Math.random() * blocks) * data.length)
  if (!isRead && count % 64 === 63) fs.fdatasyncSync(file)
}
console.log(count / seconds)`

const KINDS = ['random writes', 'sequential reads'] as const

/** In the order of KINDS. Like a guest's device, the export follows the disk to its new overlays. */
async function ratesOf(qmp: Qmp, folder: string, seconds: number): Promise<number[]> {
  const mountpoint = join(folder, 'exported')
  writeFileSync(mountpoint, '')
  await qmp.execute('block-export-add', {
    type: 'fuse',
    id: 'load',
    'node-name': 'disk0',
    mountpoint,
    writable: true,
    'allow-other': 'off',
  })
  try {
    const rates: number[] = []
    for (const kind of KINDS) {
      const argv = ['-e', LOAD, mountpoint, kind, String(seconds)]
      rates.push(Number((await promisify(execFile)(process.execPath, argv)).stdout))
    }
    return rates
  } finally {
    await qmp.execute('block-export-del', { id: 'load' })
  }
}

export async function measureSpeed(
  mib: number,
  seconds: number,
  print: (line: string) => void,
): Promise<Record<string, number>> {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-speed-'))
  try {
    const path = join(folder, 'data.raw')
    await buildGuestImage(path, { bytes: (mib + 16) * MIB, randomBytes: mib * MIB, seed: 1 })
    const plain = await ofPlainFile(folder, path, seconds / 4)
    const ours = await ofGodwit(folder, path, seconds)
    for (const [at, kind] of KINDS.entries())
      print(`${kind} a second: ${ours[at]?.toFixed(0)}; plain ${plain[at]?.toFixed(0)}`)
    return Object.fromEntries(KINDS.map((kind, at) => [kind, (ours[at] ?? 0) / (plain[at] ?? 1)]))
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
}

async function ofPlainFile(folder: string, raw: string, seconds: number): Promise<number[]> {
  const path = join(folder, 'plain.qcow2')
  const socket = join(folder, 'plain.sock')
  execFileSync('qemu-img', ['convert', '-t', 'none', '-f', 'raw', '-O', 'qcow2', raw, path])
  const node = `driver=qcow2,node-name=disk0,file.driver=file,file.filename=${path},cache.direct=on`
  const argv = [
    ...'-machine none -nodefaults -display none -blockdev'.split(' '),
    node,
    '-qmp',
    `unix:${socket},server=on,wait=off`,
  ]
  const qemu = spawn('qemu-system-x86_64', argv, { stdio: 'ignore' })
  try {
    await realUntil(() => existsSync(socket), 30_000)
    return await ratesOf(await connectQmp(socket, 'plain'), folder, seconds)
  } finally {
    qemu.kill('SIGKILL')
    rmSync(path)
  }
}

/** Returns a function that takes the next point of a schedule, which the driver may store as a delta on the one before. */
function scheduledPoints(host: HeldHost): () => Promise<void> {
  let after: Series['after']
  return async () => {
    const id = newUlid(Date.now(), Math.random)
    const [disk] = await toPromise<CapturedDisk[]>((done) =>
      host.disks.capture(VM, done, { series: { id, after } }),
    )
    const { bytes, delta, image } = disk as CapturedDisk
    for (const kept of [image, delta?.base?.image]) if (kept !== undefined) host.kept.add(kept)
    const step = delta && { after: '', deltas: [{ slot: 0, image, bytes: delta.bytes }] }
    after = { id, disks: [{ image, bytes }], step }
  }
}

async function ofGodwit(folder: string, raw: string, seconds: number): Promise<number[]> {
  const host = await HeldHost.open(join(folder, 'host'), {
    scratch: join(folder, 'scratch'),
    segmentBytesMax: 256 * MIB,
  })
  const over = new AbortController()
  const every = async (ms: number, work: () => Promise<unknown>): Promise<void> => {
    for (let dueMs = Date.now() + ms / 2; !over.signal.aborted; await sleep(100))
      if (Date.now() >= dueMs) [dueMs] = [Date.now() + ms, await work()]
  }
  try {
    await host.start(VM, await host.import(raw))
    await host.holdBases()
    const upkeep = Promise.all([
      every(POINT_MS, scheduledPoints(host)),
      every(LOOK_MS, () => host.mergeOnce(VM)),
    ])
    const rates = await ratesOf(host.qmpOf(VM) as Qmp, folder, seconds)
    over.abort()
    await upkeep
    return rates
  } finally {
    over.abort()
    await host.close()
  }
}
