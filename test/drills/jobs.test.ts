/** A drain and a batch with real peers and the real command line, which are killed meanwhile. */
import test from 'ava'
import type { ChildProcess } from 'node:child_process'
import type { JobView } from '../../node/rpc/views.ts'
import { createGuest, importGuest, vmNamed } from '../e2e/guests.ts'
import { Mesh, must, type Peer, until } from '../e2e/support.ts'

const mesh = new Mesh()
test.after.always(() => mesh.close())

const listed = async (peer: Peer): Promise<JobView[]> =>
  (JSON.parse(must(await mesh.godwit(peer, ['job', 'list', '--json'])).out) as { items: JobView[] }).items

test('a drain goes on after kill -9 of its command and of its source, and a batch brings the VMs back', async (t) => {
  t.timeout(600_000)
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
  const mast = await mesh.peer('mast', 'hill', { driver: 'tcg' })
  await mesh.form(crane, mast)
  await importGuest(mesh, crane, 'guest')
  for (const name of ['web', 'db']) await createGuest(mesh, crane, name, 'guest')
  must(await mesh.godwit(crane, ['vm', 'stop', 'web', 'db', '--kill']))
  await until('mast to have heard of db', async () => (await vmNamed(mesh, mast, 'db')) !== undefined)

  let command: ChildProcess | undefined
  const draining = mesh.godwit(mast, ['peer', 'drain', 'crane', '--move-vms', '--to', 'hill'], {
    onStart: (child) => (command = child),
  })
  const own = (): Promise<JobView[]> => mesh.ask(crane, 'job.list')
  await until('a move', async () => (await own()).some(({ kind }) => kind === 'move'))
  command?.kill('SIGKILL')
  t.is((await own()).find(({ kind }) => kind === 'drain')?.state, 'running')
  await mesh.kill(crane)
  await draining.catch(() => {})
  await mesh.up(crane)
  t.regex(
    must(await mesh.godwit(mast, ['job', 'watch', 'crane'], { limitMs: 180_000 })).out,
    /^drained crane in/m,
  )
  const done = (await listed(mast)).filter(({ state }) => state === 'done')
  t.deepEqual(done.map(({ kind, subject }) => `${kind} ${subject}`).toSorted(), [
    'drain crane',
    'image-import guest',
    'move db',
    'move web',
  ])

  must(await mesh.godwit(crane, ['peer', 'drain', 'crane', '--undo']))
  const back = await mesh.godwit(crane, ['vm', 'move', 'hill/web', 'hill/db', '--to', 'harbour'], {
    limitMs: 180_000,
  })
  // Neither depends on the other, so they move side by side.
  t.deepEqual(
    must(back)
      .out.match(/^moved \w+/gm)
      ?.toSorted(),
    ['moved db', 'moved web'],
  )
  t.regex(back.err, /The moves are job/)
})
