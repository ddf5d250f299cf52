/**
 * PostgreSQL in a real guest commits rows while points are made, replicated over a link that flaps, and pruned, and while both peers are
 * killed. The guest then goes back to a replica and to a snapshot. It needs root and `psql`.
 */
import test from 'ava'
import type { PointView } from '../../node/rpc/operations/points.ts'
import { must, type Peer, until } from '../e2e/support.ts'
import { Client } from '../lab/database-client.ts'
import { openScene, SERVER, VM } from '../lab/bridged-server.ts'

/** For the first point, and for a boot under TCG. */
const STEP_MS = 15 * 60_000

const digestOf = (rows: number): string =>
  `select count(*), md5(string_agg(number || note, ',' order by number)) from sales where number <= ${rows}`

test('every row that was acknowledged before a point is in it, byte for byte', async (t) => {
  t.timeout(4 * STEP_MS)
  const scene = await openScene()
  t.teardown(() => scene.close())
  const { client, id, lab, mesh } = scene
  const [crane, mast] = mesh.peers as [Peer, Peer]
  const typed = async (at: Peer, line: string): Promise<unknown> =>
    must(await mesh.godwit(at, line.split(' '), { limitMs: STEP_MS }))
  const heldBy = async (peer: Peer): Promise<PointView[]> => {
    const listed = await mesh.try<{ points: PointView[] }>(peer, 'point.list', { name: id })
    // A peer that has just started, and holds no point yet, knows the VM only after the next digest of its site.
    if (!listed.ok && listed.failure.code !== 'NOT_FOUND') throw new Error(JSON.stringify(listed.failure))
    const points = listed.ok ? listed.value.points : []
    return points.filter(({ cause, holders }) => cause === 'schedule' && holders.includes(peer.name))
  }
  const nextPoint = async (peer: Peer): Promise<PointView> => {
    const nowMs = Date.now()
    let point: PointView | undefined
    const isNewer = async (): Promise<boolean> =>
      (point = (await heldBy(peer)).find(({ at }) => Date.parse(at) > nowMs)) !== undefined
    await until(`a new point on ${peer.name}`, isNewer, STEP_MS)
    return point as PointView
  }

  void client.write()
  await typed(crane, `vm protect ${VM} --every 5s --keep 15s --replica ${mast.name} --rpo 15s --yes`)
  const first = await nextPoint(mast)
  const beforeSnapshot = client.acknowledged
  await typed(crane, `vm snapshot create ${VM} early --no-freeze`)
  for (const peer of [crane, mast]) {
    await lab.down()
    await nextPoint(crane)
    await lab.up()
    await mesh.kill(peer)
    await mesh.up(peer)
    await nextPoint(mast)
  }
  for (const peer of [crane, mast]) {
    const isGone = async (): Promise<boolean> => (await heldBy(peer)).every((each) => each.id !== first.id)
    await until(`the first point to expire on ${peer.name}`, isGone, STEP_MS)
  }
  const beforeReplica = client.acknowledged
  await nextPoint(mast)
  await typed(crane, `vm protect ${VM} --no-replicas --yes`)
  // The host's own copy expires, so the restore downloads it.
  const isOnlyThere = async (): Promise<boolean> => (await heldBy(mast)).at(-1)?.holders.length === 1
  await until('the newest replica to be the only copy', isOnlyThere, STEP_MS)
  const replica = (await heldBy(mast)).at(-1) as PointView
  for (const peer of [crane, mast]) await typed(peer, 'image prune --force --yes')

  t.true(0 < beforeSnapshot && beforeSnapshot < beforeReplica)
  const cases = [
    { point: replica.id, rows: beforeReplica, expected: await client.ask(digestOf(beforeReplica)) },
    { point: 'early', rows: beforeSnapshot, expected: await client.ask(digestOf(beforeSnapshot)) },
  ]
  for (const { expected, point, rows } of cases) {
    t.regex(expected ?? '', new RegExp(`^${rows}\\|[0-9a-f]{32}$`))
    await typed(crane, `vm restore ${VM} --point ${point} --yes`)
    let found: string | undefined
    const answers = async (): Promise<boolean> => {
      const again = new Client(lab.exec(crane.name, crane.name), SERVER)
      found = await again.ask(digestOf(rows))
      again.close()
      return found !== undefined
    }
    await until('the database', answers, STEP_MS)
    t.is(found, expected, point)
    t.log(`${point} has its ${rows} rows`)
  }
})
