/** A real peer of 0.3.0 shares a repository that has a set-up, and the backups of free volumes and images. */
import { globSync } from 'node:fs'
import { join } from 'node:path'
import ava from 'ava'
import { importGuest } from '../e2e/guests.ts'
import { Mesh, must, type Peer, until } from '../e2e/support.ts'
import { LONG } from '../tier.ts'
import { FIFTH, launcherOf } from './released.ts'

const STEP_MS = 600_000
const test = LONG ? ava.serial : ava.serial.skip

const home = new Mesh()
const other = new Mesh()
ava.after.always(() => Promise.all([home.close(), other.close()]))

test('a prune by 0.3.0 keeps set-ups, free volumes and images, and its restore makes no VM of them', async (t) => {
  t.timeout(2 * STEP_MS)
  const nas = join(home.folder, 'nas')
  const quay = await home.peer('quay', 'harbour', { driver: 'tcg' })
  const mast = await other.peer('mast', 'harbour', { driver: 'tcg', launcher: launcherOf(FIFTH) })
  await home.form(quay)
  await other.form(mast)
  const run = (line: string, at: Peer) =>
    (at === quay ? home : other).godwit(at, line.split(' '), { limitMs: STEP_MS })
  const type = async (line: string, at = quay): Promise<string> => must(await run(line, at)).out.trim()

  await importGuest(home, quay, 'tiny')
  await type('volume create photos --image tiny')
  await type('volume create blank --size 8MiB')
  // The volume's data must stay for its own sake, so no image has it.
  await type('image rm tiny --yes')
  await importGuest(home, quay, 'other', { seed: 2 })
  await type(`site protect --backup ${nas} --plain`)
  const names = async (at = quay) =>
    (await type(`backup list ${nas} --plain -c name -o csv,noheader`, at)).split(/\s+/).toSorted()
  await until('all backups', async () => (await names()).length === 3, STEP_MS)
  const setups = (): string[] => globSync(join(nas, 'setups/*/*/*'))
  await until('the set-up', () => setups().some((path) => path.includes('/site/')), STEP_MS)
  const before = await type('volume list -c name,size,used -o csv')
  await type('site protect --no-backups --yes')
  for (const name of ['photos', 'blank']) await type(`volume delete ${name} --purge --yes`)
  await type('image rm other --yes')
  await type('image prune --yes')

  t.deepEqual(await names(mast), ['image-other', 'volume-blank', 'volume-photos'])
  const saved = setups()
  await type(`backup prune ${nas} --keep 1s`, mast)
  t.regex((await run(`backup restore ${nas} --all --yes`, mast)).err, /freeVolume in the spec/)
  t.is(await type('vm list -o name', mast), '')

  await type(`backup verify ${nas}`)
  t.deepEqual(setups(), saved)
  await type(`volume restore blank --from ${nas}`)
  await type(`site restore ${nas} --yes`)
  t.regex(await type('image list'), /other/)
  t.is(await type('volume list -c name,size,used -o csv'), before)
})
