/** What the QEMU of a peer of root is, and may open. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { openHypervisor, type QemuHypervisor } from '../../../../node/drivers/qemu/hypervisor.ts'
import { reasonsForRoot } from '../../../../node/drivers/qemu/launch.ts'
import { checkBacking } from '../../../../node/drivers/qemu/disks/files/overlay-header.ts'
import type { Machine, MachineEvent } from '../../../../node/drivers/guests.ts'
import { toPromise } from '../../../../storage/images/answer-promise.ts'
import { realUntil } from '../../../contracts/until.ts'
import { folderOf } from '../../../storage/folder.ts'
import { freshVms, machineConfig } from './machines.ts'
import { statusOf } from './process-status.ts'

const asRoot = process.getuid?.() === 0 ? test.serial : test.skip
const ids = freshVms()
const NONE = '0000000000000000'
let vms = 0

async function open(t: ExecutionContext, folder: string, notes: string[] = []): Promise<QemuHypervisor> {
  const note = (text: string): void => void notes.push(text)
  const hypervisor = await openHypervisor({ folder: join(folder, 'machines'), accelerator: 'tcg', note })
  t.teardown(() => hypervisor.close())
  return hypervisor
}

/** The guest finds nothing to boot, and idles. */
async function start(t: ExecutionContext, hypervisor: QemuHypervisor, folder: string) {
  const vm = ids(++vms)
  const base = join(folder, `${vms}.raw`)
  const path = join(folder, `${vms}.qcow2`)
  writeFileSync(base, Buffer.alloc(512), { mode: 0o600 })
  execFileSync('qemu-img', ['create', '-q', '-f', 'qcow2', '-b', `${vms}.raw`, '-F', 'raw', path])
  t.teardown(() => toPromise<void>((done) => hypervisor.kill(vm, done)))
  const config = machineConfig({ vm, disks: [{ path, format: 'qcow2' }] })
  const { pid = 0, whyRoot } = await toPromise<Machine>((done) => hypervisor.start(config, done))
  return { vm, base, path, pid, whyRoot, status: statusOf(pid) }
}

asRoot('each guest has a user of its own, opens its own files only, and dies with its keeper', async (t) => {
  const folder = await folderOf(t)
  const key = join(folder, 'identity.key')
  writeFileSync(key, 'secret')
  // The data folder may lie behind a link.
  mkdirSync(join(folder, 'real'))
  symlinkSync('real', join(folder, 'data'))
  const data = join(folder, 'data')
  process.env['GODWIT_TOKEN'] = 'secret'
  t.teardown(() => void delete process.env['GODWIT_TOKEN'])
  const hypervisor = await open(t, data)
  const events: MachineEvent[] = []
  hypervisor.onEvent((event) => events.push(event))
  const one = await start(t, hypervisor, data)
  const other = await start(t, hypervisor, data)
  t.like(one.status, { CapEff: NONE, CapPrm: NONE, CapBnd: NONE, NoNewPrivs: '1', Seccomp: '2' })
  t.is(new Set(['0', one.status['Uid'], other.status['Uid']]).size, 3)
  t.notRegex(readFileSync(`/proc/${one.pid}/environ`, 'utf8'), /GODWIT_TOKEN/)

  const access = await hypervisor.runningGuest(one.vm)
  const opens = (path: string): Promise<boolean | undefined> => {
    const filename = path.replace(data, join(folder, 'real'))
    const file = { driver: 'file', 'node-name': `tried${++vms}`, filename, 'read-only': true, locking: 'off' }
    return Promise.resolve(access?.qmp.execute('blockdev-add', file)).then(
      () => true,
      () => false,
    )
  }
  t.true(await opens(one.base))
  const log = (vm: string, name: string): string => join(data, 'machines', vm, name)
  const foreign = [other.path, other.base, log(other.vm, 'serial.log'), log(one.vm, 'machine.json'), key]
  for (const path of [...foreign, `/proc/${other.pid}/root${other.path}`]) t.false(await opens(path), path)

  process.kill(Number(readFileSync(log(one.vm, 'process'), 'utf8').split(' ')[0]), 'SIGKILL')
  await realUntil(() => events.length > 0, 10_000)
  t.like(events, [{ kind: 'exited', vm: one.vm, why: 'killed' }])
})

for (const [what, mode] of [
  ['runs confined', 0o755],
  ['that only root may run is used, with a note', 0o700],
] as const)
  asRoot(`a wrapper of QEMU in a closed folder ${what}`, async (t) => {
    const folder = await folderOf(t)
    const { PATH } = process.env
    const program = execFileSync('sh', ['-c', 'command -v qemu-system-x86_64'], { encoding: 'utf8' }).trim()
    writeFileSync(join(folder, 'qemu-system-x86_64'), `#!/bin/sh\nexec ${program} -S "$@"\n`, { mode })
    process.env['PATH'] = `${folder}:${PATH}`
    t.teardown(() => void (process.env['PATH'] = PATH))
    const notes: string[] = []
    const foreseen = await reasonsForRoot(folder, true)
    t.deepEqual(readdirSync(folder), ['qemu-system-x86_64'])
    const hypervisor = await open(t, folder, notes)
    const { pid, status, whyRoot } = await start(t, hypervisor, folder)
    t.is(whyRoot !== undefined, mode === 0o700)
    t.deepEqual(foreseen.length, Number(mode === 0o700))
    const [found] = await toPromise<Machine[]>((done) => hypervisor.inspect(done))
    t.is(found?.whyRoot, whyRoot)
    t.true(readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes('\0-S\0'))
    t.is(status['Uid'] === '0', mode === 0o700)
    t.is(
      notes.some((note) => note.startsWith(`QEMU runs as root: another user cannot run ${folder}/`)),
      mode === 0o700,
    )
  })

for (const [what, options, isOwn] of [
  ['its base', ['-b', 'base.raw', '-F', 'raw'], true],
  ['no base', [], true],
  ['another file', ['-b', 'other.raw', '-F', 'raw'], false],
  ['its base in another format', ['-b', 'base.raw', '-F', 'qcow2'], false],
  ['a data file', ['-o', 'data_file=data.raw'], false],
] as const)
  test(`a disk that names ${what} is ${isOwn ? 'opened' : 'refused'}`, async (t) => {
    const cwd = await folderOf(t)
    execFileSync('qemu-img', ['create', '-q', '-u', '-f', 'qcow2', ...options, 'disk.qcow2', '1M'], { cwd })
    const checked = checkBacking(join(cwd, 'disk.qcow2'), 'base.raw')
    await (isOwn ? t.notThrowsAsync(checked) : t.throwsAsync(checked, { message: /refers to another file/ }))
  })
