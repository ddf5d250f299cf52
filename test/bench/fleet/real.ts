/** Updates of a till whose database writes (test/lab/shops.ts), beside `image pull` of as much new data. */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { isAlive } from '../../../node/base/processes.ts'
import { machinesIn, type Peer } from '../../e2e/support.ts'
import { Cashier } from '../../lab/cashier.ts'
import { openShops } from '../../lab/shops.ts'
import { lower, type Options, type Row } from '../bench.ts'

const LOOK_MS = 20

export async function real({ print, quick }: Options): Promise<Row[]> {
  const newMiB = quick ? 2 : 32
  const shops = await openShops('shop')
  const bytesOf = async (work: () => Promise<unknown>): Promise<number> => {
    const carried = async (): Promise<number> =>
      Object.values((await shops.lab.stats())['shop'] ?? {}).reduce((sum, { bytes }) => sum + bytes, 0)
    const before = await carried()
    await work()
    return (await carried()) - before
  }
  let cashier: Cashier | undefined
  try {
    await shops.start()
    cashier = new Cashier(shops.peer('shop'))
    await cashier.sellsOn()
    await shops.godwit('shop', 'vm restart till')
    await cashier.sellsOn()
    const restartMs = cashier.longestGapMs
    cashier.longestGapMs = 0

    await shops.release('till-2', 'good', newMiB)
    const update = bytesOf(() => shops.apply('till-2').then(() => shops.untilCurrent(2, ['shop'])))
    const [updateBytes, offMs] = await Promise.all([update, timeWithoutGuest(shops.peer('shop'), update)])
    await cashier.sellsOn()
    assert.deepEqual(await cashier.lostRows(), [])

    await shops.release('other', 'good', newMiB)
    const pullBytes = await bytesOf(() => shops.godwit('shop', 'image pull other'))
    print(`bytes: ${updateBytes} for the update, ${pullBytes} for the pull`)
    const name = `real, 5 Mbit/s, ${newMiB} MiB new`
    return [
      lower(name, 'bytes_over_pull', updateBytes / pullBytes, 'ratio', { must: 1.1, aim: 1.02 }),
      lower(name, 'extra_downtime_s', offMs / 1_000, 's', { must: 10, aim: 3 }),
      lower('real, between two rows at the update', 'stall_s', cashier.longestGapMs / 1_000, 's'),
      lower('real, between two rows at vm restart', 'stall_s', restartMs / 1_000, 's'),
    ]
  } finally {
    cashier?.close()
    await shops.close()
  }
}

/** From the end of one QEMU to the start of the next. */
async function timeWithoutGuest({ folder }: Peer, work: Promise<unknown>): Promise<number> {
  const ended = Promise.allSettled([work])
  let offMs = 0
  let lastMs = performance.now()
  while ((await Promise.race([ended, sleep(LOOK_MS)])) === undefined) {
    const [machine] = await machinesIn(folder)
    if (machine === undefined || !(await isAlive(machine.guest))) offMs += performance.now() - lastMs
    lastMs = performance.now()
  }
  return offMs
}
