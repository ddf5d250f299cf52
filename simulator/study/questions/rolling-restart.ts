/**
 * The `godwit sim` question `rolling-restart`: `godwit peer restart` is run on every host at the same moment, as after
 * an upgrade.
 */
import { Restart } from '../../../node/cluster/peers/restart.ts'
import { random } from '../../random.ts'
import { hasLeader, longestWithout } from '../course.ts'
import type { MeasureKey } from '../measures.ts'
import { LONG_RUNS, type Question } from '../question.ts'
import { Traffic } from '../traffic.ts'
import { vmsDown } from '../watch.ts'

/** The time from the exit of a peer's old process until its new process runs. */
const DOWN_MS = 4_000
const HOUR_MS = 3_600_000
const RESTART_MS_MAX = 600_000
const MEASURES = [
  'restartS',
  'leaderlessS',
  'vmsDown',
  'upPeakKbit',
  'upPeakShare',
] as const satisfies readonly MeasureKey[]

export const ROLLING_RESTART: Question = {
  name: 'rolling-restart',
  title: 'What happens when every peer is restarted, as for an upgrade?',
  about:
    'godwit peer restart is typed at all hosts at once. The peers take turns; VMs run on. Shows how long that takes, and whether the ' +
    'mesh is without a leader meanwhile.',
  runs: LONG_RUNS,
  measures: MEASURES,
  stopsLeadersOfSites: true,

  run(scene, notes) {
    const { cluster, world } = scene
    const traffic = new Traffic(scene)
    let left = cluster.hosts.length
    let refused = 0
    let most = 0
    notes.moment('godwit peer restart is typed at every host.')
    for (const host of cluster.hosts) {
      const ports: ConstructorParameters<typeof Restart>[0] = {
        clock: world.clock(),
        dice: random(world.seed, `restart ${host.terms.name}`),
        ask: (method, params, done) =>
          cluster.ask(host, method, { undo: false, dryRun: false, ...params }, done),
        run: (done) => host.stop(() => void world.after(DOWN_MS, () => host.start(() => done('')))),
        hold: () => {},
        say: () => {},
      }
      new Restart(ports, HOUR_MS, false, ({ failure }) => {
        left--
        if (failure !== undefined) refused++
      }).start()
    }
    const isOver = (): boolean => {
      most = Math.max(most, vmsDown(scene).length)
      return left === 0
    }
    const { longestMs, tookMs } = longestWithout(scene, hasLeader, isOver, RESTART_MS_MAX)
    notes.time('restartS', tookMs)
    notes.time('leaderlessS', longestMs)
    notes.figure('vmsDown', most)
    traffic.note(notes, MEASURES)
    notes.finding(
      refused === 0
        ? 'Every peer has restarted in its turn: no group lost its majority, and every VM ran on.'
        : `${refused} peers could not be restarted.`,
    )
  },
}
