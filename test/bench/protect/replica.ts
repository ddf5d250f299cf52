/**
 * The recovery point of a Debian server with PostgreSQL at another site, while a client inserts rows. Then the link flaps and both peers are
 * killed, and the server goes back to the newest replica: it must have every row that was acknowledged before that point.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { PointView } from '../../../node/rpc/operations/points.ts'
import { must, type Peer, until } from '../../e2e/support.ts'
import { Client } from '../../lab/database-client.ts'
import { openScene, SERVER, VM } from '../../lab/bridged-server.ts'
import { type Row, row } from '../bench.ts'

const LINK = { rateMbit: 5, rttMs: 80 }
const CASE = 'replica, 5 Mbit/s, 80 ms'
const SAMPLE_MS = 1_000
const CUT_MS = 15_000
/** For the first point, and for a boot under TCG. */
const SLOW_MS = 15 * 60_000

export async function replica(seconds: number, print: (line: string) => void): Promise<Row[]> {
  const scene = await openScene()
  const { client, lab, mesh } = scene
  const [crane, mast] = mesh.peers as [Peer, Peer]
  /** What the client had, by the time. */
  const acknowledged: { atMs: number; rows: number }[] = []
  const noting = setInterval(() => acknowledged.push({ atMs: Date.now(), rows: client.acknowledged }), 20)
  const newest = async (): Promise<PointView | undefined> => {
    // A peer that has just started knows the VM only after the next digest of its site.
    const listed = await mesh.try<{ points: PointView[] }>(mast, 'point.list', { name: scene.id })
    return (listed.ok ? listed.value.points : []).findLast(({ holders }) => holders.includes(mast.name))
  }
  const newerThan = (atMs: number): Promise<void> =>
    until('a replica', async () => Date.parse((await newest())?.at ?? '') > atMs, SLOW_MS)
  try {
    void client.write()
    await lab.set(LINK)
    must(await mesh.godwit(crane, ['vm', 'protect', VM, '--replica', mast.name, '--rpo', '10s']))
    await newerThan(0)
    await newerThan(Date.now())
    print('the replica has caught up')
    const beganMs = Date.now()
    const firstRow = client.acknowledged
    const ages: number[] = []
    while (Date.now() < beganMs + seconds * 1_000) {
      await sleep(SAMPLE_MS)
      const point = await newest()
      ages.push((Date.now() - Date.parse(point?.at ?? '')) / 1_000)
    }
    const rate = ((client.acknowledged - firstRow) * 1_000) / (Date.now() - beganMs)

    for (const peer of [crane, mast]) {
      await lab.down()
      await sleep(CUT_MS)
      await lab.up()
      await mesh.kill(peer)
      await mesh.up(peer)
    }
    await newerThan(Date.now())
    const point = (await newest()) as PointView
    const promised = acknowledged.findLast(({ atMs }) => atMs < Date.parse(point.at))?.rows ?? 0
    print(`going back to ${point.at}, before which ${promised} rows were acknowledged`)
    must(await mesh.godwit(crane, ['vm', 'restore', VM, '--point', point.id, '--yes'], { limitMs: SLOW_MS }))
    let found: string | undefined
    const counts = async (): Promise<boolean> => {
      const again = new Client(lab.exec(crane.name, crane.name), SERVER)
      found = await again.ask(`select count(*) from sales where number <= ${promised} and length(note) = 256`)
      again.close()
      return found !== undefined
    }
    await until('the database', counts, SLOW_MS)
    const p95 = ages.toSorted((a, b) => a - b)[Math.floor(0.95 * ages.length)] ?? null
    return [
      row({
        case: CASE,
        metric: 'recovery point, p95',
        value: p95,
        unit: 's',
        must: 30,
        aim: 10,
        better: 'lower',
      }),
      row({ case: CASE, metric: 'transactions', value: rate, unit: '/s', better: 'higher' }),
      row({
        case: CASE,
        metric: `rows lost of ${promised}`,
        value: promised - Number(found),
        unit: 'rows',
        must: 0,
        better: 'lower',
      }),
    ]
  } finally {
    clearInterval(noting)
    await scene.close()
  }
}
