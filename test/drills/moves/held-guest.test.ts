/** Guests of real QEMU at the ends of a move: wakes that were interrupted, and guests that leave paused or asleep and are taken back. */
import { join } from 'node:path'
import test from 'ava'
import type { Guest } from '../../../node/drivers/qemu/guest.ts'
import { changeRecord, machineFolder, readRecord } from '../../../node/drivers/common/machine-folder.ts'
import { statusOf } from '../../../node/drivers/qemu/run-state.ts'
import { serveMemory } from '../../../node/drivers/qemu/transfer/memory-socket.ts'
import type { Sent } from '../../../node/drivers/guest-transfer.ts'
import type { Machine } from '../../../node/drivers/guests.ts'
import { nextPlacement } from '../../../protocols/epoch.ts'
import type { Done, Outcome } from '../../../protocols/outcome.ts'
import { until } from '../../e2e/support.ts'
import { serialLines } from '../../node/drivers/qemu/counted.ts'
import { valueOf } from '../../node/drivers/qemu/outcome.ts'
import { suspend } from '../../node/drivers/qemu/suspend.ts'
import { openPair, type QemuHost } from '../../node/drivers/qemu/transfer-pair.ts'

const asked = async <T>(call: (done: Done<T>) => void): Promise<T> =>
  valueOf(await new Promise<Outcome<T>>(call))
const inspect = ({ hypervisor }: QemuHost): Promise<Machine[]> => asked((done) => hypervisor.inspect(done))
const hasCounted =
  ({ hypervisor, machine }: QemuHost, count: number) =>
  async () =>
    (await serialLines(hypervisor, machine.vm)).join('\n').includes(`count=${count}`)

test.serial('an operator can pause a guest whose wake was interrupted', async (t) => {
  const { source, destination, images } = await openPair(t)
  const { vm, epoch } = source.machine
  const order = { m: 'one', images }
  await asked<unknown>((done) =>
    destination.transfer.receive(destination.machine, { ...order, from: source.id }, done),
  )
  await asked<Sent>((done) => source.transfer.send(vm, { ...order, to: destination.id }, () => {}, done))
  const folder = machineFolder(join(destination.id, 'machines'), vm)
  const { arrival } = (await readRecord(folder)) ?? {}
  await asked<Machine>((done) => destination.hypervisor.wake(vm, nextPlacement(epoch), done))
  // What the folder has when the peer is killed right after `cont`, or the disk is full then.
  await changeRecord(folder, { ...(await readRecord(folder))!, arrival })
  const host = await destination.restart()
  t.like(await inspect(host), [{ state: 'running' }])
  await asked<void>((done) => host.hypervisor.pause(vm, done))
  t.like(await inspect(await host.restart()), [{ state: 'paused', paused: 'operator', arrived: undefined }])
})

/** Sends the guest's memory to nowhere. */
async function send(guest: Guest): Promise<Awaited<ReturnType<Guest['leave']>>> {
  const leaving = await guest.leave()
  const memory = await serveMemory(guest.folder.socket('memory'), async () => {})
  const capabilities = [{ capability: 'pause-before-switchover', state: false }]
  await leaving.qmp.execute('migrate-set-capabilities', { capabilities })
  await leaving.qmp.execute('migrate', { uri: `unix:${guest.folder.socket('memory')}` })
  await until('it is sent', async () => (await statusOf(leaving.qmp)) === 'postmigrate')
  await memory.close()
  return leaving
}

for (const paused of ['operator', 'asleep'] as const)
  test.serial(`a guest keeps its pause (${paused}) when it is taken back, and can leave again`, async (t) => {
    let { source } = await openPair(t)
    const { vm, epoch } = source.machine
    const guestOf = async (): Promise<Guest> => (await source.hypervisor.guestOf(vm))!
    await until('it counts', hasCounted(source, 2))
    if (paused === 'asleep') await suspend(source.hypervisor, vm)
    else await asked<void>((done) => source.hypervisor.pause(vm, done))
    await until('it is paused', async () => (await inspect(source))[0]?.paused === paused)

    const failed = await send(await guestOf())
    await failed.takeBack()
    failed.free()
    await failed.ended()
    t.like(await inspect(source), [{ state: 'paused', paused }])

    await send(await guestOf())
    source = await source.restart()
    t.like(await inspect(source), [{ state: 'held', paused }])
    const named = paused === 'operator' ? paused : undefined
    t.like(await asked<Machine>((done) => source.hypervisor.wake(vm, epoch, done, named)), {
      state: 'paused',
      paused,
    })
    await asked<void>((done) => source.hypervisor.resume(vm, done))
    await until('it goes on', hasCounted(source, 30))
    t.like(await inspect(source), [{ state: 'running' }])
  })
