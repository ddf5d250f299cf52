/** What happens to a guest without its user or its peer: signals from the host, and a full disk. */
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync, rmSync, statfsSync, writeFileSync } from 'node:fs'
import { Socket } from 'node:net'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { openHypervisor, type QemuHypervisor } from '../../../../node/drivers/qemu/hypervisor.ts'
import type { DiskFile } from '../../../../node/drivers/qemu/machine.ts'
import type { Machine, MachineEvent } from '../../../../node/drivers/guests.ts'
import { toPromise } from '../../../../storage/images/answer-promise.ts'
import { realUntil } from '../../../contracts/until.ts'
import { buildGuestImage } from '../../../guest/guest.ts'
import { folderOf } from '../../../storage/folder.ts'
import { countedTo } from './counted.ts'
import { freshVms, machineConfig } from './machines.ts'

const MIB = 1024 ** 2
const ids = freshVms()
let vms = 0

type Host = { hypervisor: QemuHypervisor; events: MachineEvent[] }

async function open(t: ExecutionContext, machines: string, vm: string): Promise<Host> {
  const hypervisor = await openHypervisor({ folder: machines, accelerator: 'tcg' })
  const events: MachineEvent[] = []
  hypervisor.onEvent((event) => events.push(event))
  await toPromise<Machine[]>((done) => hypervisor.inspect(done))
  t.teardown(async () => {
    await new Promise((resolve) => hypervisor.kill(vm, resolve))
    await hypervisor.close()
  })
  return { hypervisor, events }
}

async function started({ hypervisor }: Host, vm: string, disk: DiskFile): Promise<number> {
  const { pid } = await toPromise<Machine>((done) =>
    hypervisor.start(machineConfig({ vm, disks: [disk] }), done),
  )
  return pid ?? 0
}

test('a guest that SIGTERM ends has not shut down, whether its peer saw it or not', async (t) => {
  const folder = await folderOf(t)
  const vm = ids(++vms)
  const disk = { path: join(folder, 'disk.raw'), format: 'raw' } as const
  await buildGuestImage(disk.path, { bytes: 4 * MIB, randomBytes: 0, seed: 1 })
  const before = await open(t, join(folder, 'machines'), vm)
  process.kill(await started(before, vm, disk), 'SIGTERM')
  await realUntil(() => before.events.length > 0, 5_000)
  t.like(before.events, [{ vm, why: 'killed' }])

  const pid = await started(before, vm, disk)
  await countedTo(before.hypervisor, vm, 1)
  await before.hypervisor.close()
  process.kill(pid, 'SIGTERM')
  const after = await open(t, join(folder, 'machines'), vm)
  await realUntil(() => after.events.length > 0, 5_000)
  t.like(after.events, [{ vm, why: 'killed' }])

  await started(after, vm, disk)
  await countedTo(after.hypervisor, vm, 1)
  await toPromise<void>((done) => after.hypervisor.powerOff(vm, 10_000, done))
  t.like(after.events.slice(1), [{ vm, why: 'shutdown' }], 'the signal of an earlier start does not count')
})

test.serial('a pause is reported although QEMU did not answer the first question about it', async (t) => {
  const folder = await folderOf(t)
  const vm = ids(++vms)
  const disk = { path: join(folder, 'disk.raw'), format: 'raw' } as const
  await buildGuestImage(disk.path, { bytes: 4 * MIB, randomBytes: 0, seed: 1 })
  const write = Reflect.get(Socket.prototype, 'write') as (this: Socket, ...args: unknown[]) => boolean
  const monitors: Socket[] = []
  let toDrop = 0
  Socket.prototype.write = function (this: Socket, ...args: unknown[]) {
    if (!String(args[0]).includes('query-status')) return write.apply(this, args)
    monitors.push(this)
    return toDrop-- > 0 || write.apply(this, args)
  }
  t.teardown(() => void Reflect.deleteProperty(Socket.prototype, 'write'))
  const host = await open(t, join(folder, 'machines'), vm)
  await started(host, vm, disk)
  await countedTo(host.hypervisor, vm, 1)

  toDrop = 1
  monitors.at(-1)?.write('{"execute":"stop"}\n')
  await realUntil(() => host.events.length > 0, 20_000)
  t.like(host.events, [{ kind: 'changed', machine: { state: 'paused' } }])
  t.true(toDrop < 0)
})

const place = join('/tmp', `godwit-small-disk-${process.pid}`)
mkdirSync(place)
const isMounted = spawnSync('mount', ['-t', 'tmpfs', '-o', 'size=32m', 'godwit-test', place]).status === 0
process.once('exit', () => {
  if (isMounted) spawnSync('umount', ['-l', place])
  rmSync(place, { recursive: true, force: true })
})

// Only root may mount.
const whenMounted = isMounted ? test : test.skip

whenMounted('a guest whose disk is full is paused, and goes on by itself when there is room', async (t) => {
  const folder = await folderOf(t)
  const vm = ids(++vms)
  const base = join(folder, 'base.raw')
  const path = join(place, 'disk.qcow2')
  await buildGuestImage(base, { bytes: 4 * MIB, randomBytes: 0, seed: 1 })
  execFileSync('qemu-img', ['create', '-q', '-f', 'qcow2', '-b', base, '-F', 'raw', path])
  const { bavail, bsize } = statfsSync(place)
  writeFileSync(join(place, 'filler'), Buffer.alloc(bavail * bsize))

  const host = await open(t, join(folder, 'machines'), vm)
  const config = machineConfig({ vm, disks: [{ path, format: 'qcow2' }] })
  const first = await toPromise<Machine>((done) => host.hypervisor.start(config, done))
  const paused = { state: 'paused', paused: 'disk-full' } as const
  // On a busy machine the guest writes before its start is answered, and then that answer is the report.
  if (first.state === 'paused') t.like(first, paused)
  else {
    await realUntil(() => host.events.length > 0, 10_000)
    t.like(host.events, [{ kind: 'changed', machine: paused }])
  }
  const refused = await new Promise((resolve) => host.hypervisor.pause(vm, resolve))
  t.like(refused, { ok: false, failure: { code: 'ILLEGAL_STATE' } })

  await host.hypervisor.close()
  const next = await open(t, join(folder, 'machines'), vm)
  t.like(await toPromise<Machine[]>((done) => next.hypervisor.inspect(done)), [paused])
  rmSync(join(place, 'filler'))
  await countedTo(next.hypervisor, vm, 2)
  t.like(next.events, [{ kind: 'changed', machine: { state: 'running' } }])
})
