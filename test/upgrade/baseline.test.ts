/** Real peers of 0.3.0, which a dead member of 0.2.0 holds at level 39, are stopped, upgraded and started. `npm run test:upgrade`. */
import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { GroupView } from '../../node/rpc/views.ts'
import { BASELINE_LEVEL, FEATURE_LEVEL } from '../../protocols/features.ts'
import { BASELINE_SILENCE_MS } from '../../protocols/limits.ts'
import { counted, createGuest, guestsOn, importGuest, newest } from '../e2e/guests.ts'
import { Mesh, must, type Peer, until } from '../e2e/support.ts'
import { longSerial } from '../tier.ts'
import { FIFTH, FOURTH, launcherOf } from './released.ts'

const PREINST = join(import.meta.dirname, '../../node/packaging/debian/preinst')
const LEVEL_OF_FOURTH = 39

/** Runs the package's preinst as if `godwit` were this peer's release. */
function preinst(mesh: Mesh, { config, launcher }: Peer): { status: number | null; stderr: string } {
  const script = `#!/bin/sh\nexec '${process.execPath}' '${launcher}' --config '${config}' "$@"\n`
  writeFileSync(join(mesh.folder, 'godwit'), script, { mode: 0o755 })
  const env = { ...process.env, PATH: `${mesh.folder}:/usr/bin:/bin` }
  return spawnSync('sh', [PREINST, 'upgrade'], { env, encoding: 'utf8' })
}

longSerial('a site reaches the baseline without its dead member, and its guest runs on', async (t) => {
  t.timeout(1_200_000)
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  const heron = await mesh.peer('heron', 'harbour', { launcher: launcherOf(FOURTH) })
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg', launcher: launcherOf(FIFTH) })
  const quay = await mesh.peer('quay', 'harbour', { launcher: launcherOf(FIFTH) })
  await mesh.form(heron, crane, quay)
  const untilGroups = (peer: Peer, what: string, holds: (group: GroupView) => boolean, ms = 180_000) =>
    until(what, async () => (await mesh.ask<GroupView[]>(peer, 'raft.list')).every(holds), ms)
  await untilGroups(crane, 'three voters', ({ voters }) => voters.length === 3)
  await importGuest(mesh, crane, 'guest')
  const vm = await createGuest(mesh, crane, 'counter', 'guest')
  const guests = await guestsOn(crane)
  await mesh.kill(heron)
  const isHeld = ({ leader, level }: GroupView): boolean =>
    level === LEVEL_OF_FOURTH && !['', 'heron'].includes(leader)
  await untilGroups(crane, 'other leaders', isHeld)

  const refused = preinst(mesh, crane)
  t.is(refused.status, 1)
  t.regex(refused.stderr, /group site\/harbour is below feature level 45[\s\S]*heron/)
  await Promise.all([crane, quay].map((peer) => mesh.end(peer, 'SIGTERM')))
  t.is(preinst(mesh, crane).status, 0)

  await Promise.all([crane, quay].map((peer) => mesh.upgrade(peer)))
  const label = () => mesh.godwit(crane, ['peer', 'label', 'crane', 'rack=a', '--json'])
  t.like((await label()).error, { code: 'FEATURE_OFF' })
  await untilGroups(crane, 'the baseline', ({ level }) => level === BASELINE_LEVEL, 2 * BASELINE_SILENCE_MS)
  must(await label())

  await mesh.open(heron)
  await untilGroups(heron, 'the old peer to halt', ({ halted }) => halted !== '')
  await mesh.upgrade(heron)
  await untilGroups(
    heron,
    'the newest level',
    ({ halted, level }) => halted === '' && level === FEATURE_LEVEL,
  )
  t.deepEqual(await guestsOn(crane), guests)
  await counted(crane, vm.id, newest(crane, vm.id) + 1)
})
