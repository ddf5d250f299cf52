/** What the hypervisor finds out about this host and its guests, with the real QEMU behind scripts that make it slow, old or lesser. */
import { existsSync } from 'node:fs'
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { whyCold } from '../../../../node/features/moves/host/live-checks.ts'
import {
  type HypervisorOptions,
  openHypervisor,
  type QemuHypervisor,
} from '../../../../node/drivers/qemu/hypervisor.ts'
import { engineOf } from '../../../../node/drivers/qemu/engine.ts'
import { probe, whyTooOld } from '../../../../node/drivers/qemu/probe.ts'
import type { Qmp } from '../../../../node/drivers/qemu/qmp.ts'
import { type Machine, PROBING } from '../../../../node/drivers/guests.ts'
import { describeFailure } from '../../../../protocols/errors.ts'
import type { Outcome } from '../../../../protocols/outcome.ts'
import { toPromise } from '../../../../storage/images/answer-promise.ts'
import { folderOf } from '../../../storage/folder.ts'
import { freshVms, machineConfig } from './machines.ts'
import { useStandIn, withCpuOptions, writeStandIn } from './stand-in.ts'

const vm = freshVms()(1)
/** KVM fails at once, whatever this host has. */
const NO_KVM = 'case "$*" in *accel=kvm*) echo no KVM today >&2; exit 1;; esac'
const OLD = `case "$*" in --version) echo QEMU emulator version 6.2.0; exit;; esac
echo 'qemu-system-x86_64: unsupported machine type' >&2; echo 'Use -machine help to list supported machines' >&2; exit 1`

async function open(
  t: ExecutionContext,
  folder: string,
  accelerator: HypervisorOptions['accelerator'] = 'auto',
): Promise<QemuHypervisor> {
  const hypervisor = await openHypervisor({ folder: join(folder, 'machines'), accelerator })
  t.teardown(async () => {
    await new Promise((resolve) => hypervisor.kill(vm, resolve))
    await hypervisor.close()
  })
  return hypervisor
}

/** @returns Why it has not started; empty when it has. */
async function start(hypervisor: QemuHypervisor, folder: string, spec: object = {}): Promise<string> {
  const path = join(folder, 'disk.raw')
  await writeFile(path, Buffer.alloc(1024 * 1024))
  const machine = machineConfig({ vm, disks: [{ path, format: 'raw' }], spec: { ...spec } })
  const started = await new Promise<Outcome<Machine>>((done) => hypervisor.start(machine, done))
  return started.ok ? '' : describeFailure(started.failure)
}

test.serial('only KVM is cached, until a reboot or another QEMU', async (t) => {
  const folder = await folderOf(t)
  useStandIn(t, folder, `[ "$1" = --version ] && echo QEMU 9.9 && exit\n${NO_KVM}`)
  const cache = join(folder, 'probe.json')
  const probed = await probe(cache)
  t.is(probed.accelerator, 'tcg', probed.why)
  t.regex(probed.why, /kvm/i)
  t.false(existsSync(cache))

  const boot = (await readFile('/proc/sys/kernel/random/boot_id', 'utf8')).trim()
  const cached = { boot, version: 'QEMU 9.9', driver: 'kvm', why: '' }
  await writeFile(cache, JSON.stringify(cached))
  t.is((await probe(cache)).accelerator, 'kvm')
  for (const stale of [
    { boot: 'another' },
    { version: 'another' },
    { driver: 'tcg', why: 'of an older peer' },
  ]) {
    await writeFile(cache, JSON.stringify({ ...cached, ...stale }))
    const again = await probe(cache)
    t.deepEqual([again.accelerator, again.why.includes('older')], ['tcg', false])
  }
})

test.serial('a quick KVM is not used if it lacks features of the least CPU that guests get', async (t) => {
  const folder = await folderOf(t)
  const lesser = `case "$*" in *accel=kvm*enforce*) echo lacks features >&2; exit 1;; *accel=kvm*) echo '!'; exit;; esac`
  useStandIn(t, folder, lesser)
  t.like(await probe(join(folder, 'probe.json')), { accelerator: 'tcg' })
})

test.serial(
  'opening the hypervisor does not wait for the probe, and an aborted probe is not cached',
  async (t) => {
    const folder = await folderOf(t)
    const hypervisor = await openHypervisor({ folder })
    t.is(hypervisor.accelerator, PROBING)
    await hypervisor.close()
    t.deepEqual(await readdir(folder), [])
  },
)

test.serial('a start names the version of QEMU that it needs, and probes again', async (t) => {
  const folder = await folderOf(t)
  useStandIn(t, folder, OLD)
  t.regex(await start(await open(t, folder, 'tcg'), folder), /needs QEMU 7.2 or later/)
  const hypervisor = await open(t, folder)
  t.regex(await start(hypervisor, folder), /QEMU 6.2.0 is installed, and VMs need QEMU 7.2 or later/)
  t.like(hypervisor, { accelerator: 'none', lacksKvm: true })

  writeStandIn(folder, NO_KVM)
  t.is(await start(hypervisor, folder), '')
  t.like(hypervisor, { accelerator: 'tcg', lacksKvm: true })
  t.deepEqual(['7.2.0', '7.10.1', '10.0.13'].map(whyTooOld), [undefined, undefined, undefined])
})

test.serial('an adopted guest has the CPU of its own QEMU, not that of the installed one', async (t) => {
  const folder = await folderOf(t)
  const first = await open(t, folder, 'tcg')
  t.is(await start(first, folder, { cpuModel: 'max' }), '')
  await first.close()

  useStandIn(t, folder, withCpuOptions('-aes'))
  const second = await open(t, folder, 'tcg')
  await Promise.all([second.host.opened(), new Promise((resolve) => second.inspect(resolve))])
  const engine = second.engineOf(vm)
  t.like(engine, { driver: 'tcg', machine: 'pc-q35-7.2', cpu: { model: 'max', addressBits: 40 } })
  t.false(second.lacksKvm)
  t.is(
    engine && whyCold({ ...engine, version: '10.0' }, second.host.platform()),
    'the CPU of the destination lacks aes',
  )
})

test.serial('layout 3 gives a level with its bits, and does not start without a feature', async (t) => {
  const folder = await folderOf(t)
  const hypervisor = await open(t, folder, 'tcg')
  const refused = await start(hypervisor, folder, { machine: 3, cpuModel: 'x86-64-v4' })
  t.regex(refused, /its host cannot give its CPU avx512f, avx512dq, .*--cpu-model/)
  t.is(await start(hypervisor, folder, { machine: 3, cpuModel: 'x86-64-v2-aes' }), '')
  const { addressBits, features = [] } = hypervisor.engineOf(vm)?.cpu ?? {}
  t.deepEqual([addressBits, features.includes('aes'), features.includes('avx')], [36, true, false])
})

test.serial("another command overtakes the questions about a guest's CPU", async (t) => {
  const folder = await folderOf(t)
  const hypervisor = await open(t, folder, 'tcg')
  t.is(await start(hypervisor, folder), '')
  const qmp = (await hypervisor.guestOf(vm))?.process.qmp as Qmp
  let waiting = 0
  let mostWaiting = 0
  const engine = await engineOf({
    execute(...args) {
      mostWaiting = Math.max(mostWaiting, ++waiting)
      return qmp.execute(...args).finally(() => waiting--)
    },
  })
  t.deepEqual(engine.cpu.features, hypervisor.engineOf(vm)?.cpu?.features)
  t.true(engine.cpu.features.length > 20)
  t.true(mostWaiting < 7, 'QEMU is sent seven commands at once')
})

test.serial('the check of a move learns what an upgraded QEMU offers, before it answers', async (t) => {
  const folder = await folderOf(t)
  const { host } = await open(t, folder, 'tcg')
  await host.opened()
  useStandIn(t, folder, withCpuOptions('-aes'))
  await host.forCheck()
  t.false(host.platform()?.cpu.features.includes('aes'))
})

test.serial('a command waits for a QEMU that slow storage blocks for some seconds', async (t) => {
  const folder = await folderOf(t)
  const hypervisor = await open(t, folder, 'tcg')
  t.is(await start(hypervisor, folder), '')
  await toPromise((done) => hypervisor.pause(vm, done))
  const guest = await hypervisor.guestOf(vm)
  const pid = guest?.processes.guest.pid ?? Number.NaN
  process.kill(pid, 'SIGSTOP')
  setTimeout(() => process.kill(pid, 'SIGCONT'), 3_000)
  await toPromise((done) => hypervisor.resume(vm, done))
  t.like(await guest?.describe(), { state: 'running' })
})
