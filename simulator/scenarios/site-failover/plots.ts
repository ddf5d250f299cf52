/**
 * The plots of the scenario `site-failover`. Each begins with an armed VM, and aims at one rule of the lease with times
 * that its seed chooses. Random faults alone would seldom meet the few seconds in which such a rule matters.
 */
import { attempt, poll, type Routine, sleep } from '../../../node/base/routine.ts'
import { MESH_GROUP, siteGroupOf } from '../../../node/state/genesis.ts'
import { SITE_LEASE_MS, SITE_TAKE_MS } from '../../../protocols/limits.ts'
import type { SimHost } from '../../host.ts'
import { Violation } from '../../scenario.ts'
import { byHand } from '../split/interventions.ts'
import { cutSite, delayAnswers, delayProposals, pause, type Stage, type, VM } from './stage.ts'

type Plot = {
  /** Whether the plot needs a VM with a standby, or one without. Without this field the seed chooses. */
  readonly hasStandby?: boolean
  /** Whether the plot checks a time, and so runs without further faults. */
  readonly isTimed?: true
  /** @param host The VM's host. */
  run(stage: Stage, host: SimHost): Routine
}

/** The longest time from the loss of a site until its VM runs at the holder. */
const TAKEN_MS = 50_000
/** The time within which a takeover that can happen has happened, on the slowest clock. */
const OUTLASTS_TAKE_MS = 1.5 * SITE_TAKE_MS

const runsOn = ({ hypervisor }: SimHost): boolean => hypervisor.runningGuests().length > 0

function* untilTaken(stage: Stage): Routine {
  if (yield* poll(TAKEN_MS, () => runsOn(stage.holder), 100)) return
  throw new Violation('taken in time', `${VM} does not run at its holder ${TAKEN_MS} ms after the loss`)
}

/** Keeps a host from ending its lease, in both ways. */
function loseDisarmings(stage: Stage, host: SimHost): void {
  delayProposals(stage, host, 'lease-disarm', Infinity)
  delayAnswers(stage, host, 'lease.waive', Infinity)
}

const setFailover = (stage: Stage, at: SimHost, failover: string): Routine<unknown> =>
  attempt(type(stage, at, 'vm.protect', { name: VM, failover }))

function* reboot(stage: Stage, host: SimHost): Routine {
  host.cutPower()
  yield* pause(stage, 500, 5_000)
  host.start()
}

export const PLOTS: Readonly<Record<string, Plot>> = {
  'site lost': {
    isTimed: true,
    *run(stage) {
      for (const host of stage.harbour) host.cutPower()
      yield* untilTaken(stage)
    },
  },
  'site cut off': {
    isTimed: true,
    *run(stage) {
      cutSite(stage, 'harbour')
      yield* untilTaken(stage)
    },
  },
  'holder lost': {
    isTimed: true,
    *run(stage) {
      stage.mayNotFreeze = true
      if (stage.dice.chance(0.5)) stage.holder.cutPower()
      else cutSite(stage, 'hill')
      yield* sleep(OUTLASTS_TAKE_MS)
    },
  },
  'path to the holder broken': {
    isTimed: true,
    *run(stage) {
      const { cluster, dice, holder, third } = stage
      const leader = dice.pick([holder, holder, third, ...stage.harbour])
      yield* attempt(type(stage, leader, 'raft.transfer', { group: MESH_GROUP, to: leader.terms.name }))
      yield* pause(stage, 0, 20_000)
      stage.mayNotFreeze = true
      stage.mends.push(cluster.cutPath('harbour', 'hill'))
      yield* sleep(OUTLASTS_TAKE_MS)
    },
  },
  'path to the holder flaps': {
    *run(stage, host) {
      delayProposals(stage, host, 'lease-disarm', stage.dice.below(SITE_TAKE_MS))
      for (let round = 0; round < 3; round++) {
        const mend = stage.cluster.cutPath('harbour', 'hill')
        yield* pause(stage, 5_000, OUTLASTS_TAKE_MS)
        mend()
        yield* pause(stage, 0, 15_000)
      }
    },
  },
  'peers restarted': {
    isTimed: true,
    *run(stage, host) {
      stage.mayNotFreeze = true
      for (const each of stage.dice.shuffle([host, stage.holder])) {
        each.stop(() => {})
        yield* pause(stage, 7_000, OUTLASTS_TAKE_MS)
        each.start()
        yield* sleep(15_000)
      }
    },
  },
  'site cut off briefly': {
    *run(stage) {
      cutSite(stage, 'harbour')
      yield* pause(stage, 5_000, SITE_TAKE_MS + 5_000)
    },
  },
  'all sites cut off': {
    *run(stage) {
      for (const site of ['harbour', 'hill']) cutSite(stage, site)
      yield* pause(stage, SITE_LEASE_MS, 2 * SITE_TAKE_MS)
    },
  },
  'take delayed': {
    *run(stage, host) {
      delayProposals(stage, host, 'lease-disarm', Infinity)
      delayProposals(stage, stage.holder, 'vm-recover', 20_000)
      cutSite(stage, 'harbour')
      yield* pause(stage, SITE_TAKE_MS - 5_000, SITE_TAKE_MS + 10_000)
      stage.cluster.network.heal('harbour')
      yield* sleep(30_000)
    },
  },
  'renewal answered late': {
    *run(stage, host) {
      loseDisarmings(stage, host)
      delayAnswers(stage, host, 'lease.renew', 12_000 + stage.dice.below(15_000))
      yield* sleep(6_000)
      cutSite(stage, 'harbour')
      yield* sleep(OUTLASTS_TAKE_MS)
    },
  },
  'replica late': {
    *run(stage, host) {
      loseDisarmings(stage, host)
      delayAnswers(stage, host, 'replica.offer', Infinity)
      yield* pause(stage, 30_000, 70_000)
      cutSite(stage, 'harbour')
      yield* sleep(OUTLASTS_TAKE_MS)
    },
  },
  'host booted alone': {
    *run(stage, host) {
      cutSite(stage, 'harbour')
      yield* pause(stage, 0, SITE_LEASE_MS)
      yield* reboot(stage, host)
      yield* sleep(OUTLASTS_TAKE_MS)
    },
  },
  'standby took over': {
    hasStandby: true,
    *run(stage, host) {
      if (stage.dice.chance(0.7)) cutSite(stage, 'harbour')
      host.cutPower()
      yield* sleep(OUTLASTS_TAKE_MS)
    },
  },
  'moved or restarted': {
    *run(stage, host) {
      const { cluster, dice, harbour, third } = stage
      const to = dice.pick([...harbour.filter((each) => each !== host), third]).terms.name
      const mode = dice.pick(['live', 'cold'])
      if (dice.chance(0.6)) cluster.world.after(dice.below(2_000), () => cutSite(stage, 'harbour'))
      if (dice.chance(0.7)) cluster.type(host, 'vm.move', { name: VM, to, mode })
      else cluster.type(host, 'vm.restart', { name: VM })
      yield* sleep(OUTLASTS_TAKE_MS)
    },
  },
  'arming delayed': {
    *run(stage, host) {
      const off = stage.hasStandby ? 'automatic' : 'manual'
      yield* setFailover(stage, host, off)
      yield* sleep(3_000)
      delayProposals(stage, host, 'lease-arm', 15_000)
      yield* setFailover(stage, host, 'site')
      yield* pause(stage, 7_000, 12_000)
      delayAnswers(stage, host, 'lease.waive', Infinity)
      yield* setFailover(stage, host, off)
      yield* sleep(OUTLASTS_TAKE_MS)
    },
  },
  'holder restarted': {
    *run(stage) {
      stage.holder.kill()
      cutSite(stage, 'harbour')
      yield* pause(stage, 500, 8_000)
      stage.holder.start()
      yield* sleep(OUTLASTS_TAKE_MS)
    },
  },
  'mesh recovered at the site': {
    *run(stage) {
      const host = stage.dice.pick(stage.harbour)
      cutSite(stage, 'harbour')
      yield* pause(stage, 0, SITE_LEASE_MS)
      if (host.running) byHand(host, (up) => host.recover(MESH_GROUP, up))
      yield* sleep(OUTLASTS_TAKE_MS)
    },
  },
  'mesh recovered at the holder': {
    *run(stage) {
      const { holder } = stage
      cutSite(stage, 'hill')
      yield* pause(stage, 0, SITE_LEASE_MS)
      if (holder.running) byHand(holder, (up) => holder.recover(MESH_GROUP, up))
      yield* sleep(OUTLASTS_TAKE_MS)
    },
  },
  "site's log recovered": {
    hasStandby: true,
    *run(stage, host) {
      const heir = stage.harbour.find(({ node }) => node?.context.pairs.copies.all().length === 1)
      if (heir === undefined) return
      // The standby misses a new lease in both logs, because it is off meanwhile.
      yield* setFailover(stage, host, 'automatic')
      yield* sleep(3_000)
      heir.cutPower()
      yield* sleep(5_000)
      yield* setFailover(stage, host, 'site')
      yield* pause(stage, 5_000, 20_000)
      cutSite(stage, 'harbour')
      // The other hosts stay off, so that the operator's takeover by force starts no second guest in the site.
      for (const each of stage.harbour) if (each !== heir) each.cutPower()
      byHand(heir, (up) => heir.recover(siteGroupOf({ siteName: 'harbour' }), up))
      yield* pause(stage, 5_000, 15_000)
      const { copies, standby } = heir.node?.context.pairs ?? {}
      heir.peer?.life.run(() => standby?.takeByForce(copies?.all()[0]?.vm ?? '', () => {}))
      yield* sleep(OUTLASTS_TAKE_MS)
    },
  },
}

/** Faults that strike a random host beside a plot. Each returns a function that ends it. */
export const SIDE_FAULTS: readonly ((host: SimHost, stage: Stage) => () => void)[] = [
  (host) => (host.kill(), () => host.start()),
  (host, { cluster }) => cluster.cutOff(host),
  ({ peer }) => (peer?.life.pause(), () => peer?.life.resume()),
  ({ peer }, { dice }) => {
    const ms = dice.pick([-2, 2]) * 86_400_000
    peer?.life.jump(ms)
    return () => peer?.life.jump(-ms)
  },
]
