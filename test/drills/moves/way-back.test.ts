/** A real guest that has written past a merge is evacuated, recovered twice, and brought back each time. By the command line. */
import { hash } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { PointView } from '../../../node/rpc/operations/points.ts'
import type { JobView } from '../../../node/rpc/views.ts'
import { counted, createGuest, importGuest, newest, vmNamed } from '../../e2e/guests.ts'
import { watchMerges } from '../../lab/merges.ts'
import { killGuests, Mesh, must, type Peer, until } from '../../e2e/support.ts'
import { BURST_MIB, ORDERS } from '../../guest/boot-sector.ts'

const MIB = 1024 ** 2
const WAIT_MS = 180_000

const mesh = new Mesh()
test.after.always(() => mesh.close())

test('the way back sends only what has changed, and leaves the kept disks as they were', async (t) => {
  t.timeout(1_200_000)
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
  const mast = await mesh.peer('mast', 'hill', { driver: 'tcg' })
  const buoy = await mesh.peer('buoy', 'cove')
  await mesh.form(mast, crane, buoy)
  const typed = async (line: string, at = buoy): Promise<string> => {
    const { err, out } = must(await mesh.godwit(at, line.split(' '), { limitMs: WAIT_MS }))
    t.log(`${line}\n${line.endsWith('json') ? '' : err + out}`)
    return out
  }
  await importGuest(mesh, crane, 'guest', { obeys: true })
  const { id } = await createGuest(mesh, crane, 'web', 'guest')
  await typed('site protect --replica hill --rpo 15s', crane)

  const replicated = async (host: Peer): Promise<void> => {
    const at = new Date().toISOString()
    await until('a replica', async () => ((await vmNamed(mesh, host, 'web'))?.safeAt ?? '') > at, WAIT_MS)
  }
  const writePastMerge = async (host: Peer): Promise<void> => {
    const unmerged = await watchMerges(id, [host])
    must(await mesh.godwit(host, ['vm', 'console', 'web'], { input: ORDERS.write }))
    await until(`${host.name} to merge the disk`, async () => (await unmerged()).length === 0, WAIT_MS)
  }
  const moves = async (line: string, from: Peer, to: Peer): Promise<void> => {
    const least = newest(from, id)
    const { items } = JSON.parse(await typed(`${line} -o json`)) as { items: JobView[] }
    const wireBytes = items[0]?.wireBytes
    t.log(`${wireBytes} bytes on the wire`)
    t.true((wireBytes ?? Infinity) < (BURST_MIB / 10) * MIB)
    await counted(to, id, least + 2)
    await replicated(to)
  }
  const keptPoints = async (): Promise<string[]> =>
    (await mesh.ask<{ points: PointView[] }>(crane, 'point.list', { name: id })).points.flatMap((point) =>
      point.cause === 'kept' ? point.id : [],
    )
  let exports = 0
  const contentOf = async (point: string): Promise<string> => {
    const folder = join(mesh.folder, `export-${exports++}`)
    must(await mesh.godwit(crane, ['vm', 'export', id, folder, '--point', point, '--format', 'raw']))
    const disk = readdirSync(folder).find((name) => name.endsWith('.raw')) ?? ''
    return hash('sha256', readFileSync(join(folder, disk)))
  }

  await writePastMerge(crane)
  await replicated(crane)
  await typed('site evacuate harbour --to hill --dry-run')
  await moves('site evacuate harbour --to hill', crane, mast)
  await writePastMerge(mast)
  await replicated(mast)
  await moves('site return harbour', mast, crane)

  const kept = new Map<string, string>()
  for (const isLimited of [false, true]) {
    if (isLimited) await typed('site limit harbour --yes')
    await writePastMerge(crane)
    await replicated(crane)
    await counted(crane, id, newest(crane, id) + 3)
    await mesh.kill(crane)
    await killGuests(crane)
    const recover = ['site', 'recover', 'harbour', '--to', 'hill', '--force', '--yes']
    await until('the recovery', async () => (await mesh.godwit(mast, recover)).code === 0, WAIT_MS)
    const says = isLimited
      ? /gets no replica by itself/
      : /replica of web at hill is late[^]*crane does not answer/
    await until('status to say so', async () => says.test((await mesh.godwit(mast, ['status'])).out), WAIT_MS)
    await mesh.up(crane)
    await until('the old disks to be a point', async () => (await keptPoints()).length > kept.size, WAIT_MS)
    for (const point of await keptPoints()) if (!kept.has(point)) kept.set(point, await contentOf(point))
    // A limited site has no newer replica, and so shows that the way back needs none.
    if (!isLimited) await replicated(mast)
    await moves('site return harbour', mast, crane)
  }
  await writePastMerge(crane)
  t.is(new Set(kept.values()).size, 2)
  for (const [point, content] of kept) t.is(await contentOf(point), content)
})
