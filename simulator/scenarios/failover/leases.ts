/**
 * One armed VM on two hosts with a witness, whose clocks drift. Seeds play the plots (plots.ts) in turn, each with times
 * of its own. Then all faults end, and the VM must be armed again (checks.ts).
 */
import { type Routine, sleep, suspend } from '../../../node/base/routine.ts'
import { LEASE_RENEW_MS } from '../../../protocols/limits.ts'
import { Cluster } from '../../cluster.ts'
import { baseImages } from '../../guest.ts'
import { type Scenario, Violation } from '../../scenario.ts'
import { checks } from './checks.ts'
import { SITE } from './desk.ts'
import { PLOTS } from './plots.ts'
import { armVm, VM } from './stage.ts'

const DRIFT = 0.1

export const leases: Scenario = {
  name: 'leases',
  summary: 'late messages, restores and recoveries are aimed at each rule of the lease of an armed VM',
  virtualMs: 400_000,
  peers: 3,
  moments: ['taken over', ...Object.keys(PLOTS)],

  run(world, _, moment) {
    const dice = world.random('leases')
    const sites = [{ name: SITE, peers: 3, witnesses: 1 }]
    const images = baseImages(1, { chunks: 8, dataChunks: 2 })
    const cluster = new Cluster(world, { sites, memoryMiB: 4_096, images, founders: 3 })
    const desk = {
      cluster,
      hosts: cluster.hosts.slice(0, 2),
      dice,
      moment,
      forced: new Map<string, number>(),
    }
    for (const host of cluster.hosts) host.drift = dice.pick([-DRIFT, 0, DRIFT])
    let isCalm = false
    function* play(): Routine {
      const plots = Object.entries(PLOTS)
      const [name, plot] = plots.at((world.seed % plots.length) - 1) as (typeof plots)[number]
      yield* suspend((resume) => cluster.form(resume))
      yield* sleep(3_000)
      const stage = yield* armVm(desk)
      yield* sleep(dice.below(LEASE_RENEW_MS))
      moment(name)
      yield* plot(stage)
      for (const mend of stage.mends) mend()
      isCalm = true
    }
    cluster.run(play())
    const result = checks(desk, [VM], () => isCalm)
    return {
      ...result,
      end() {
        if (!isCalm) throw new Violation('armed again', 'the plot has not ended')
        result.end?.()
      },
    }
  },
}
