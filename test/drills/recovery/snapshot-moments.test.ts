/** Snapshots with memory, of several VMs, and during a live move: real guests that count, on two hosts with QEMU 10. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { poll } from '../../../node/drivers/common/waits.ts'
import type { PointView } from '../../../node/rpc/operations/points.ts'
import { counted, createGuest, finished, importGuest, newest, printed } from '../../e2e/guests.ts'
import { Mesh, must, type Peer, until } from '../../e2e/support.ts'
import { useQemu10 } from '../../guest/qemu-10.ts'

useQemu10()

const mesh = new Mesh()
let crane: Peer
let mast: Peer
let web: string
let db: string

const typed = async (line: string, at = crane): Promise<string> =>
  must(await mesh.godwit(at, line.split(' '))).out
const boots = (peer: Peer, vm: string): number =>
  printed(peer, vm).filter(({ kind }) => kind === 'boot').length
const snapshots = async (name: string): Promise<PointView[]> =>
  (await mesh.ask<{ points: PointView[] }>(crane, 'point.list', { name, snapshots: true })).points

test.before('a guest at each of two sites', async (t) => {
  t.timeout(600_000)
  crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
  mast = await mesh.peer('mast', 'hill', { driver: 'tcg' })
  await mesh.form(crane, mast)
  await importGuest(mesh, crane, 'guest')
  await importGuest(mesh, mast, 'other', { seed: 2 })
  web = (await createGuest(mesh, crane, 'web', 'guest')).id
  db = (await createGuest(mesh, mast, 'db', 'other')).id
  await until('crane to know db', async () => (await mesh.try(crane, 'point.list', { name: 'db' })).ok)
})
test.after.always(() => mesh.close())

test.serial('a restore resumes the guest from its memory once', async (t) => {
  t.timeout(600_000)
  const least = newest(crane, web)
  t.log(await typed('vm snapshot create web live --memory'))
  const most = newest(crane, web) + 1
  await counted(crane, web, most + 20)
  const lines = printed(crane, web).length
  t.log(await typed('vm snapshot restore web live --yes'))
  const back = (): number | undefined =>
    printed(crane, web)
      .slice(lines)
      .find(({ count }) => count <= most + 1)?.count
  await until('the guest to count from there', () => back() !== undefined)
  t.true((back() ?? 0) >= least)
  t.is(boots(crane, web), 1)
  await typed('vm stop web --kill')
  await typed('vm start web')
  await until('the guest to boot', () => boots(crane, web) === 2)
  await typed('vm snapshot restore web live --no-memory --yes')
  await until('the guest to boot again', () => boots(crane, web) === 3)
  await typed('vm snapshot create web again --memory')
  t.log(await typed('vm snapshot list web'))
})

test.serial('a guest whose memory cannot be loaded says so, and boots', async (t) => {
  t.timeout(600_000)
  await typed('vm stop web --kill')
  t.regex(await typed('vm snapshot restore web live --yes'), /resumed at its next start/)
  // Its disk stands in for memory of an unknown format.
  const path = join(crane.folder, 'machines', web, 'resume.json')
  const { id: image } = await mesh.ask<{ id: string }>(crane, 'image.show', { name: 'guest' })
  writeFileSync(path, JSON.stringify({ ...(JSON.parse(readFileSync(path, 'utf8')) as object), image }))
  const before = boots(crane, web)
  t.log((await mesh.godwit(crane, ['vm', 'start', 'web'])).err)
  await until('the guest to boot', () => boots(crane, web) > before)
  t.regex(JSON.stringify(await mesh.ask(crane, 'events', { limit: 1_000 })), /cannot load the memory/)
})

test.serial('a guest that is stopped for a snapshot goes on while its peer stays dead', async (t) => {
  t.timeout(600_000)
  const mark = join(crane.folder, 'machines', web, 'snapshot-stopped')
  await mesh.ask(crane, 'vm.snapshot.group', { names: ['web', 'db'], snapshot: 'lost', memory: true })
  t.true(await poll(60_000, () => existsSync(mark) && readFileSync(mark).length > 0))
  await mesh.kill(crane)
  await until('the guard to act', () => !existsSync(mark))
  await counted(crane, web, newest(crane, web) + 5)
  await counted(mast, db, newest(mast, db) + 5)
  await mesh.up(crane)
  await until('crane to reach mast', async () => (await mesh.try(crane, 'vm.logs', { name: 'db' })).ok)
})

test.serial('two VMs of two sites share a snapshot', async (t) => {
  t.timeout(600_000)
  t.log(await typed('vm snapshot create web,db both', mast))
  for (const name of ['web', 'db']) t.is((await snapshots(name)).at(-1)?.snapshot, 'both')
})

test.serial('a guest moves live at the first attempt while one snapshot follows the other', async (t) => {
  t.timeout(600_000)
  const { job } = await mesh.ask<{ job: string }>(crane, 'vm.move', { name: 'web', to: 'mast', mode: 'live' })
  const moved = finished(mesh, crane, job)
  let isMoving = true
  void moved.finally(() => (isMoving = false))
  let made = 0
  const isOver = async (): Promise<boolean> => {
    const started = await mesh.try<{ job: string }>(crane, 'vm.snapshot', { name: 'web' })
    if (started.ok && isMoving && (await finished(mesh, crane, started.value.job)).state === 'done') made++
    return !isMoving
  }
  await until('the move to end', isOver, 300_000)
  t.like(await moved, { error: '', result: { mode: 'live' } })
  t.true(made > 0)
  t.notRegex(JSON.stringify(await mesh.ask(crane, 'events', { limit: 1_000 })), /move-attempt-failed/)
  await counted(mast, web, newest(crane, web) + 5)
  t.log(`${made} snapshots were made meanwhile`)
})
