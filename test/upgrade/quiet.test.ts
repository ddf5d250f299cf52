/** A released peer that was off while its mesh fell quiet. `npm run test:upgrade`. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { GroupView, PeerView } from '../../node/rpc/views.ts'
import { QUIET } from '../../protocols/features.ts'
import { MEETING_MS, UNUSED_MS } from '../../protocols/limits.ts'
import { Mesh, until } from '../e2e/support.ts'
import { longSerial } from '../tier.ts'
import { launcherOf, SECOND } from './released.ts'

longSerial(
  'a released peer keeps its mesh from falling quiet; if it was off, it takes no quiet peer for lost',
  async (t) => {
    t.timeout(900_000)
    const mesh = new Mesh()
    t.teardown(() => mesh.close())
    const old = await mesh.peer('old', 'harbour', { launcher: launcherOf(SECOND) })
    const hill = await mesh.peer('hill', 'hill')
    await mesh.form(old, hill, await mesh.peer('moor', 'moor'), await mesh.peer('dale', 'dale'))
    const group = async () =>
      (await mesh.ask<GroupView[]>(hill, 'raft.list')).find((each) => each.group === 'mesh')
    await until('three peers to vote', async () => (await group())?.voters.length === 3, 120_000)
    t.true(((await group())?.level ?? QUIET) < QUIET)
    await mesh.end(old, 'SIGTERM')
    await until('the mesh to fall quiet', async () => ((await group())?.level ?? 0) >= QUIET, 180_000)
    await mesh.up(old)

    const gone = async (): Promise<string[]> => {
      const lists = [
        await mesh.ask<PeerView[]>(old, 'peer.list'),
        await mesh.ask<PeerView[]>(hill, 'peer.list', { fresh: false }),
      ]
      t.deepEqual(
        lists.map(({ length }) => length),
        [4, 4],
      )
      return lists
        .flat()
        .filter(({ connected, state }) => !connected || !['alive', 'suspect'].includes(state))
        .map(({ name }) => name)
    }
    await until('all to see each other', async () => (await gone()).length === 0)
    // Until unused connections would have closed.
    for (let ms = 0; ms < 2 * MEETING_MS + UNUSED_MS; ms += 5_000) {
      await sleep(5_000)
      t.deepEqual(await gone(), [])
    }
  },
)
