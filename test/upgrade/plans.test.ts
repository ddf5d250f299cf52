/** With a released peer in the mesh, the command carries out a batch and a drain itself, whichever peer it talks to. */
import test from 'ava'
import { createGuest, importGuest, vmNamed } from '../e2e/guests.ts'
import { LAUNCHER, Mesh, must, until } from '../e2e/support.ts'
import { launcherOf } from './released.ts'

const WITHOUT_PLANS = '04a358a3'

test('VMs leave a peer that keeps no plans, and come back to it', async (t) => {
  t.timeout(600_000)
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  const old = await mesh.peer('old', 'harbour', { driver: 'tcg', launcher: launcherOf(WITHOUT_PLANS) })
  const mast = await mesh.peer('mast', 'hill', { driver: 'tcg' })
  await mesh.form(old, mast)
  await importGuest(mesh, old, 'guest')
  for (const name of ['web', 'db']) await createGuest(mesh, old, name, 'guest')
  must(await mesh.godwit(old, ['vm', 'stop', 'web', 'db', '--kill']))
  await until('mast to have heard of db', async () => (await vmNamed(mesh, mast, 'db')) !== undefined)
  const typed = async (at: typeof old, ...words: string[]): Promise<string> => {
    const { err, out } = must(await mesh.godwit({ ...at, launcher: LAUNCHER }, words, { limitMs: 180_000 }))
    return err + out
  }
  const own = /leave this command running/
  const both = /(^moved (web|db) in[^]*){2}/m

  const drained = await typed(mast, 'peer', 'drain', 'old', '--move-vms', '--to', 'hill')
  t.regex(drained, own)
  t.regex(drained, both)
  t.regex(await typed(mast, 'job', 'list'), /not heard from: old/)
  await typed(old, 'peer', 'drain', 'old', '--undo')
  await until('old to have heard of the moves', async () => (await vmNamed(mesh, old, 'db'))?.site === 'hill')
  const back = await typed(old, 'vm', 'move', 'web', 'db', '--to', 'harbour')
  t.regex(back, own)
  t.regex(back, both)
})
