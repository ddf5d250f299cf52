import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import type { Machine } from '../../../../node/drivers/guests.ts'
import { openHypervisor } from '../../../../node/drivers/qemu/hypervisor.ts'
import { answer } from '../../../../node/drivers/common/waits.ts'
import type { Outcome } from '../../../../protocols/outcome.ts'
import { contract, type Opened } from '../../../contracts/hypervisor.ts'
import { realUntil } from '../../../contracts/until.ts'
import { buildGuestImage } from '../../../guest/guest.ts'
import { folderOf } from '../../../storage/folder.ts'
import { serialLines } from './counted.ts'
import { freshVms, machineConfig } from './machines.ts'
import { suspend } from './suspend.ts'

const MIB = 1024 * 1024

/** Guests run under TCG, which needs no probe. */
async function openOn(
  t: ExecutionContext,
  folder: string,
  vms: { next: number; readonly id: (number: number) => string },
): Promise<Opened> {
  const machines = join(folder, 'machines')
  const hypervisor = await openHypervisor({ folder: machines, accelerator: 'tcg' })
  t.teardown(() => hypervisor.close().then(() => endAll(machines)))
  return {
    hypervisor,
    until: realUntil,
    machine: async () => {
      const number = vms.next++
      const path = join(folder, `disk${number}.raw`)
      await buildGuestImage(path, { bytes: 4 * MIB, randomBytes: 0, seed: 1 })
      return machineConfig({ vm: vms.id(number), disks: [{ path, format: 'raw' }] })
    },
    crashGuest: async (vm) => {
      const [, , guest] = (await readFile(join(machines, vm, 'process'), 'utf8')).split(' ')
      process.kill(Number(guest), 'SIGABRT')
    },
    serialLog: (vm, done) => answer(serialLines(hypervisor, vm), done),
    suspendGuest: (vm) => suspend(hypervisor, vm),
    end: () => hypervisor.close(),
    reopen: () => openOn(t, folder, vms),
  }
}

/** A failed test may leave guests running, also one whose start has ended only since. */
async function endAll(folder: string): Promise<void> {
  const hypervisor = await openHypervisor({ folder, accelerator: 'tcg' })
  const found = await new Promise<string[]>((resolve) => {
    hypervisor.inspect((outcome) => resolve(outcome.ok ? outcome.value.map(({ vm }) => vm) : []))
  })
  await Promise.all(found.map((vm) => new Promise((resolve) => hypervisor.kill(vm, resolve))))
  await hypervisor.close()
}

test('a VM is not started while a guest from another data folder runs it', async (t) => {
  const vms = { next: 1, id: freshVms() }
  const first = await openOn(t, await folderOf(t), vms)
  const second = await openOn(t, await folderOf(t), vms)
  const machine = await first.machine()
  const start = ({ hypervisor }: Opened): Promise<Outcome<Machine>> =>
    new Promise((resolve) => hypervisor.start(machine, resolve))
  const started = await start(first)
  t.true(started.ok)
  const refused = await start(second)
  t.like(refused, { ok: false, failure: { code: 'HYPERVISOR' } })
  const pid = started.ok ? started.value.pid : 0
  t.regex(JSON.stringify(refused), new RegExp(`process ${pid} of this host runs it already`))
  await new Promise((resolve) => first.hypervisor.kill(machine.vm, resolve))
  t.true((await start(second)).ok)
})

contract('the hypervisor on QEMU', async (t) => openOn(t, await folderOf(t), { next: 1, id: freshVms() }))
