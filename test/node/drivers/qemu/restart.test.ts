import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import type { Machine, MachineEvent } from '../../../../node/drivers/guests.ts'
import { startKeeper } from '../../../../node/drivers/common/keeper.ts'
import {
  machineFolder,
  readExit,
  readProcesses,
  writeRecord,
} from '../../../../node/drivers/common/machine-folder.ts'
import { openHypervisor, type QemuHypervisor } from '../../../../node/drivers/qemu/hypervisor.ts'
import { isAlive } from '../../../../node/base/processes.ts'
import { firstEpoch } from '../../../../protocols/epoch.ts'
import { toPromise } from '../../../../storage/images/answer-promise.ts'
import { realUntil } from '../../../contracts/until.ts'
import { buildGuestImage } from '../../../guest/guest.ts'
import { folderOf } from '../../../storage/folder.ts'
import { countedTo } from './counted.ts'
import { freshVms, machineConfig } from './machines.ts'

const MIB = 1024 * 1024
const ids = freshVms()
let vms = 0

type Setup = { folder: string; machines: string; disk: string; vm: string }

async function setUp(t: ExecutionContext): Promise<Setup> {
  const folder = await folderOf(t)
  const disk = join(folder, 'disk.raw')
  await buildGuestImage(disk, { bytes: 4 * MIB, randomBytes: 0, seed: 1 })
  return { folder, machines: join(folder, 'machines'), disk, vm: ids(++vms) }
}

/** Opens the hypervisor in this process. It is closed with the test, and the guest is killed. */
async function openFor(t: ExecutionContext, machines: string, vm: string): Promise<QemuHypervisor> {
  const hypervisor = await openHypervisor({ folder: machines, accelerator: 'tcg' })
  t.teardown(async () => {
    await new Promise((resolve) => hypervisor.inspect(resolve))
    await new Promise((resolve) => hypervisor.kill(vm, resolve))
    await hypervisor.close()
  })
  return hypervisor
}

const inspect = (hypervisor: QemuHypervisor): Promise<Machine[]> =>
  toPromise<Machine[]>((done) => hypervisor.inspect(done))

async function startInAnotherProcess(
  t: ExecutionContext,
  { machines, disk, vm }: Setup,
): Promise<ChildProcess> {
  const program = join(import.meta.dirname, 'peer.ts')
  const peer = spawn(process.execPath, [program, machines, disk, vm], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  t.teardown(() => peer.kill('SIGKILL'))
  const [output] = (await once(peer.stdout, 'data')) as [Buffer]
  t.like(JSON.parse(output.toString()), { ok: true, value: { vm, state: 'running' } })
  return peer
}

test('a guest survives the kill of its peer, and the restarted peer finds it', async (t) => {
  const setup = await setUp(t)
  const { vm } = setup
  const peer = await startInAnotherProcess(t, setup)
  peer.kill('SIGKILL')
  await once(peer, 'exit')

  const hypervisor = await openFor(t, setup.machines, vm)
  const events: MachineEvent[] = []
  hypervisor.onEvent((event) => events.push(event))
  t.like(await inspect(hypervisor), [{ vm, epoch: firstEpoch(0), state: 'running' }])
  const count = (await countedTo(hypervisor, vm, 1)).at(-1)?.count ?? 0
  const beats = await countedTo(hypervisor, vm, count + 2)
  t.is(beats.filter(({ kind }) => kind === 'boot').length, 1, 'the guest has booted once')
  await toPromise<void>((done) => hypervisor.powerOff(vm, 10_000, done))
  t.deepEqual(events, [{ kind: 'exited', vm, epoch: firstEpoch(0), why: 'shutdown' }])
})

test('a guest that runs beside a damaged record is reported as unknown, until its record is back', async (t) => {
  const setup = await setUp(t)
  const { machines, vm } = setup
  const peer = await startInAnotherProcess(t, setup)
  peer.kill('SIGKILL')
  await once(peer, 'exit')
  const path = machineFolder(machines, vm).file('machine.json')
  const record = await readFile(path)
  await writeFile(path, '{')
  const hypervisor = await openFor(t, machines, vm)
  const events: MachineEvent[] = []
  hypervisor.onEvent((event) => events.push(event))
  const found = await inspect(hypervisor)
  await writeFile(path, record)
  t.like({ found, events }, { found: { length: 0 }, events: [{ kind: 'unknown', vm }] })
  t.like(await inspect(hypervisor), [{ vm, state: 'running' }])
})

test('a guest dies with its keeper', async (t) => {
  const { machines, disk, vm } = await setUp(t)
  const hypervisor = await openFor(t, machines, vm)
  const events: MachineEvent[] = []
  hypervisor.onEvent((event) => events.push(event))
  await toPromise<Machine>((done) =>
    hypervisor.start(machineConfig({ vm, disks: [{ path: disk, format: 'raw' }] }), done),
  )
  const processes = await readProcesses(machineFolder(machines, vm))
  t.truthy(processes)
  if (processes === undefined) return
  process.kill(processes.keeper.pid, 'SIGKILL')
  await realUntil(() => events.length > 0, 5_000)
  t.deepEqual(events, [{ kind: 'exited', vm, epoch: firstEpoch(0), why: 'killed' }])
  t.false(await isAlive(processes.guest))
})

const record = (machines: string, vm: string) => ({
  version: 1 as const,
  vm,
  name: 'web',
  epoch: firstEpoch(0),
  qmp: machineFolder(machines, vm).qmp,
  cgroup: '',
  startedAt: new Date().toISOString(),
})

test('a guest is not started when its peer died before the keeper began', async (t) => {
  const { machines, vm } = await setUp(t)
  const folder = machineFolder(machines, vm)
  const before = await openFor(t, machines, vm)
  await toPromise<Machine>((done) => before.start(machineConfig({ vm, disks: [] }), done))
  await toPromise<void>((done) => before.kill(vm, done))
  await before.close()
  await writeRecord(folder, record(machines, vm), 'token')

  const hypervisor = await openFor(t, machines, vm)
  const events: MachineEvent[] = []
  hypervisor.onEvent((event) => events.push(event))
  t.deepEqual(await inspect(hypervisor), [])
  t.like(events, [{ why: 'killed' }])
  const late = { folder, name: 'web', token: 'token', cgroup: '', program: 'sleep', args: ['60'] }
  await t.throwsAsync(startKeeper(late), { message: /keeper ended with 77|permit/ })
  t.is(await readProcesses(folder), undefined)
})

test('a keeper records how its guest ended, and prevents a second guest of the VM', async (t) => {
  const { machines, vm } = await setUp(t)
  const folder = machineFolder(machines, vm)
  const hypervisor = await openFor(t, machines, vm)
  await new Promise((resolve) => hypervisor.start(machineConfig({ vm, disks: [] }), resolve))
  await toPromise<void>((done) => hypervisor.kill(vm, done))
  const keep = (token: string, script: string): ReturnType<typeof startKeeper> =>
    startKeeper({ folder, name: 'web', token, cgroup: '', program: 'sh', args: ['-c', script] })

  await writeRecord(folder, record(machines, vm), 'one')
  const first = await keep('one', `until [ -e ${folder.path}/go ]; do sleep 0.01; done; exit 3`)
  t.true(await isAlive(first.processes.guest))
  await writeFile(folder.file('permit'), 'two\n')
  await t.throwsAsync(keep('two', 'exit 0'), undefined, 'the first still runs')
  await writeFile(folder.file('go'), '')
  // A keeper does not keep this process alive.
  const alive = setInterval(() => {}, 1_000)
  await first.ended.finally(() => clearInterval(alive))
  t.is(await readExit(folder), 3)
  t.false(await isAlive(first.processes.guest))
  await rm(folder.file('go'))
})

test('when QEMU does not start, the error has its last message, and no files are left', async (t) => {
  const { machines, folder, vm } = await setUp(t)
  const hypervisor = await openFor(t, machines, vm)
  const missing = join(folder, 'no-such-disk')
  const outcome = await new Promise<unknown>((resolve) =>
    hypervisor.start(machineConfig({ vm, disks: [{ path: missing, format: 'raw' }] }), resolve),
  )
  t.like(outcome, { ok: false, failure: { code: 'HYPERVISOR', vm: 'web' } })
  t.regex(JSON.stringify(outcome), /no-such-disk/)
  t.deepEqual(await inspect(hypervisor), [])
  await t.throwsAsync(readFile(machineFolder(machines, vm).file('machine.json')), { code: 'ENOENT' })
})

test('a guest runs although the path of its folder is too long for a socket', async (t) => {
  const { folder, disk, vm } = await setUp(t)
  const machines = join(folder, 'm'.repeat(90))
  const hypervisor = await openFor(t, machines, vm)
  await toPromise<Machine>((done) =>
    hypervisor.start(machineConfig({ vm, disks: [{ path: disk, format: 'raw' }] }), done),
  )
  t.true(machineFolder(machines, vm).qmp.length <= 107)
  t.like(await inspect(hypervisor), [{ vm, state: 'running' }])
  await countedTo(hypervisor, vm, 1)
  await toPromise<void>((done) => hypervisor.powerOff(vm, 10_000, done))
})
