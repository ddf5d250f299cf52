/** A real guest is backed up to a folder, and comes back in another mesh. CI runs this file; backups.test.ts has the harder cases. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { JobView } from '../../../node/rpc/views.ts'
import { counted, createGuest, importGuest, newest, printed } from '../../e2e/guests.ts'
import { itemOf, killGuests, Mesh, must, type Peer, type Ran } from '../../e2e/support.ts'

const LIMIT_MS = 15 * 60_000

test('a running guest is backed up, its host is lost, and a new mesh restores it with its writes', async (t) => {
  t.timeout(LIMIT_MS)
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  const type = async (peer: Peer, line: string): Promise<Ran> =>
    must(await mesh.godwit(peer, line.split(' '), { limitMs: LIMIT_MS }))
  const repository = join(mesh.folder, 'usb')
  const keyFile = join(mesh.folder, 'usb.key')

  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
  await mesh.form(crane)
  await importGuest(mesh, crane, 'guest')
  const { id } = await createGuest(mesh, crane, 'web', 'guest')
  const first = await type(crane, `vm backup web --to ${repository}`)
  writeFileSync(keyFile, /godwit-key-\S+/.exec(first.err)?.[0] ?? '')
  // Only the second backup has these counts.
  const least = await counted(crane, id, newest(crane, id) + 5)
  await type(crane, `vm backup web --to ${repository}`)
  // The guest writes each count before it prints it.
  const most = newest(crane, id) + 1
  await mesh.kill(crane)
  await killGuests(crane)

  const stork = await mesh.peer('stork', 'valley', { driver: 'tcg' })
  await mesh.form(stork)
  const restore = await type(stork, `backup restore ${repository} web --key-file ${keyFile} --json`)
  const restored = itemOf<JobView>(restore).result['id'] ?? ''
  await counted(stork, restored, most + 1)
  const [boot] = printed(stork, restored)
  t.is(boot?.kind, 'boot')
  t.true(boot !== undefined && least <= boot.count && boot.count <= most, `${least} to ${most}`)
})
