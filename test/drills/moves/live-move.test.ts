/**
 * Running guests move between two peers of this machine, with Debian 13's QEMU: earlier ones lose writes under TCG, and a peer
 * refuses to start a VM that another data folder of the host runs (test/guest/qemu-10.sh).
 */
import test from 'ava'
import type { JobView } from '../../../node/rpc/views.ts'
import { counted, createGuest, finished, guestsOn, importGuest, newest, printed } from '../../e2e/guests.ts'
import { Mesh, type Peer, until } from '../../e2e/support.ts'
import { useQemu10 } from '../../guest/qemu-10.ts'

const INSTALLED = process.env['PATH']
useQemu10()

const mesh = new Mesh()
let crane: Peer
let mast: Peer

test.before('two sites of one host', async () => {
  crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
  mast = await mesh.peer('mast', 'hill', { driver: 'tcg' })
  await mesh.form(crane, mast)
})
test.after.always(() => mesh.close())

/** Where it runs, what it printed there, and for how long it was paused on the way. */
async function move(
  id: string,
  from: Peer,
  to: Peer,
  mode: string,
): Promise<{ first: number; job: JobView }> {
  const last = await counted(from, id, 5)
  const { job } = await mesh.ask<{ job: string }>(from, 'vm.move', {
    name: 'till',
    to: to.name,
    mode,
  })
  const view = await finished(mesh, from, job)
  await until('it counts there', () => newest(to, id) > last)
  return { first: printed(to, id).find(({ count }) => count > last)?.count ?? 0, job: view }
}

test('a guest moves there live, and back warm', async (t) => {
  await importGuest(mesh, crane, 'tiny', { randomMiB: 8 })
  const { id } = await createGuest(mesh, crane, 'till', 'tiny')
  const there = await move(id, crane, mast, 'live')
  const back = await move(id, mast, crane, 'warm')
  t.deepEqual([there.job.result['mode'], back.job.result['mode']], ['live', 'warm'])
  for (const { job } of [there, back]) {
    t.is(job.state, 'done', job.error)
    t.log(`paused for ${job.standstillMs} ms, ${job.wireBytes} bytes sent`)
  }
  // It booted once: the serial log would say so.
  t.deepEqual(
    printed(crane, id).filter(({ kind }) => kind === 'boot'),
    [],
  )
  t.is((await guestsOn(crane)).length + (await guestsOn(mast)).length, 1)
})

test.serial('a guest moves live to the installed QEMU, which may be older', async (t) => {
  const own = new Mesh()
  t.teardown(() => own.close())
  const newer = await own.peer('newer', 'harbour', { driver: 'tcg' })
  const older = await own.peer('older', 'hill', { driver: 'tcg', prefix: ['env', `PATH=${INSTALLED}`] })
  await own.form(newer, older)
  await importGuest(own, newer, 'tiny')
  const { id } = await createGuest(own, newer, 'till', 'tiny')
  const { job } = await own.ask<{ job: string }>(newer, 'vm.move', {
    name: 'till',
    to: 'older',
    mode: 'live',
  })
  t.like(await finished(own, newer, job), { error: '', result: { mode: 'live' } })
  await counted(older, id, newest(newer, id) + 5)
  t.false(printed(older, id).some(({ kind }) => kind === 'boot'))
})
