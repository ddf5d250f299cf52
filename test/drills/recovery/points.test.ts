/** Snapshots, history and copies of a real guest that counts on its disk, by the command line. */
import test from 'ava'
import type { PointView } from '../../../node/rpc/operations/points.ts'
import { counted, createGuest, importGuest, newest, printed } from '../../e2e/guests.ts'
import { itemOf, Mesh, must, until } from '../../e2e/support.ts'

const mesh = new Mesh()
test.after.always(() => mesh.close())

test('a guest goes back to a snapshot and to a time, and a copy of it counts on', async (t) => {
  t.timeout(600_000)
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
  await mesh.form(crane)
  await importGuest(mesh, crane, 'guest')
  const { id } = await createGuest(mesh, crane, 'web', 'guest')
  const typed = async (line: string): Promise<string> => must(await mesh.godwit(crane, line.split(' '))).out
  const result = async (line: string): Promise<{ id: string }> =>
    itemOf<{ result: { id: string } }>(must(await mesh.godwit(crane, [...line.split(' '), '--json']))).result
  const boots = (vm: string): number[] =>
    printed(crane, vm).flatMap(({ count, kind }) => (kind === 'boot' ? [count] : []))
  /** The count with which the guest boots after the command. */
  const bootAfter = async (line: string): Promise<number> => {
    const earlier = boots(id).length
    t.log(await typed(line))
    await until('the guest to boot', () => boots(id).length > earlier)
    return boots(id).at(-1) as number
  }

  const least = newest(crane, id)
  await typed('vm snapshot create web one')
  const most = newest(crane, id) + 1
  await counted(crane, id, most + 20)
  const late = newest(crane, id)
  const restored = await bootAfter('vm snapshot restore web one --yes')
  t.true(least <= restored && restored <= most, `${least} ${restored} ${most}`)
  const { items } = JSON.parse(await typed('vm snapshot list web --json')) as { items: PointView[] }
  t.true((await bootAfter(`vm snapshot restore web ${items.at(-1)?.snapshot} --yes`)) >= late)
  t.log(await typed('vm snapshot list web'))

  t.regex(await typed('vm protect web --every 5s'), /every: +5s\nkeep: +24h,7d,4w/)
  const scheduled = async (): Promise<PointView[]> =>
    (JSON.parse(await typed('vm points web --filter cause=schedule --json')) as { items: PointView[] }).items
  await until('a point', async () => (await scheduled()).length > 0)
  const first = (vm: string): number => boots(vm)[0] ?? -1
  const at = new Date().toISOString()
  const then = newest(crane, id)
  await mesh.kill(crane)
  await mesh.up(crane)
  await until('two more points', async () => (await scheduled()).length > 2)
  const old = await result(`vm restore web --at ${at} --as web-old`)
  await counted(crane, old.id, 1)
  t.true(late <= first(old.id) && first(old.id) <= then + 1)
  const now = newest(crane, id)
  const copy = await result('vm copy web web-2')
  await counted(crane, copy.id, 1)
  t.true(first(copy.id) >= now)
  t.log(await typed('vm points web'))
})
