/** Revisions go out from files to three shops, one of them cut off, while PostgreSQL writes to each data disk. It needs root and `psql`. */
import test from 'ava'
import type { Answer } from '../../node/rpc/operations.ts'
import { until } from '../e2e/support.ts'
import { keepLogs } from '../faults/kept-logs.ts'
import { Cashier } from '../lab/cashier.ts'
import { openShops, ROLLOUT_MS } from '../lab/shops.ts'

const NAMES = ['pilot', 'town', 'island']

test('no row is lost, a broken revision stops at the pilot, and the shop that returns keeps its memory', async (t) => {
  t.timeout(6 * ROLLOUT_MS)
  const shops = await openShops(...NAMES)
  const { lab, mesh } = shops
  t.teardown(() => {
    if (!t.passed) t.log(`logs: ${keepLogs(mesh)}`)
    return shops.close()
  })
  await shops.start()
  const cashiers = NAMES.map((name) => new Cashier(shops.peer(name)))
  t.teardown(() => cashiers.forEach((each) => each.close()))
  const allSell = () => Promise.all(cashiers.map((each) => each.sellsOn()))
  await allSell()

  await lab.down('island')
  await shops.godwit('island', 'vm set till --memory 256MiB')
  await shops.release('till-2', 'good', 1)
  await shops.apply('till-2')
  await shops.untilCurrent(2, ['pilot', 'town'])
  await allSell()

  await shops.release('till-3', 'broken', 1)
  await shops.apply('till-3')
  await shops.untilStatus(
    'the withdrawal',
    ({ candidate, state }) => candidate === null && state !== 'stable',
  )
  t.log(await shops.godwit('office', 'fleet status till'))
  await until('the way back', () => [...(cashiers[0]?.sales.values() ?? [])].at(-1) === 'till-2')

  await shops.release('till-4', 'good', 1)
  await shops.apply('till-4', '160MiB')
  await shops.untilStatus('the update of town', ({ sites }) =>
    sites.some(({ revision, site }) => site === 'town' && revision === 4),
  )
  await mesh.kill(shops.peer('town'))
  await mesh.up(shops.peer('town'))
  await shops.untilCurrent(4, ['pilot', 'town'])
  await lab.up('island')
  await shops.untilCurrent(4, NAMES)
  await allSell()
  t.log(await shops.godwit('office', 'fleet status till'))

  t.deepEqual(await Promise.all(cashiers.map((each) => each.lostRows())), [[], [], []])
  t.deepEqual(
    cashiers.map(({ sales }) =>
      [...sales.values()].filter((release, at, all) => release !== all[at - 1]).join(' '),
    ),
    ['till-1 till-2 till-3 till-2 till-4', 'till-1 till-2 till-4', 'till-1 till-4'],
  )
  const { changes } = await mesh.ask<Answer<'fleet.site'>>(shops.peer('office'), 'fleet.site', {
    name: 'till',
    site: 'island',
  })
  t.deepEqual(changes, [{ vm: 'till', key: 'memoryMiB', site: 256, files: 160, conflict: true }])
  const memory = await shops.godwit('island', 'vm exec till -- grep MemTotal /proc/meminfo')
  t.true(Number(/\d+/.exec(memory)) > 200 * 1_024, memory)
  t.log(`rows: ${cashiers.map(({ sales }) => sales.size).join(', ')}`)
})
