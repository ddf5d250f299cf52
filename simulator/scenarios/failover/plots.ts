/**
 * The plots of the scenario `leases`. Each begins with an armed VM, and aims at one rule of the lease inside a site.
 * Random faults alone would seldom come in the order in which such a rule matters.
 */
import assert from 'node:assert/strict'
import { poll, type Routine, sleep, waitFor } from '../../../node/base/routine.ts'
import { LEASE_MS, LEASE_RENEW_MS, TAKE_LED_MS, TAKE_MS } from '../../../protocols/limits.ts'
import { key } from '../../../storage/keyspace.ts'
import type { SimHost } from '../../host.ts'
import { Violation } from '../../scenario.ts'
import { delayAnswers } from '../site-failover/stage.ts'
import { recover } from './desk.ts'
import {
  pairOf,
  proposeLate,
  restoreFolder,
  setFailover,
  snapshotVm,
  type Stage,
  type,
  unplug,
  untilArmed,
  VM,
} from './stage.ts'

/** The time within which a takeover that can happen has happened, with an election and on the slowest clock. */
const OUTLASTS_TAKE_MS = TAKE_MS + TAKE_LED_MS + 2_000
/** The time by which a host has given up on a silent standby, and its guest writes without the copy. */
const ALONE_MS = 7_000

export const PLOTS: Readonly<Record<string, (stage: Stage) => Routine>> = {
  // The last confirmation reaches the host long after the standby last heard from it.
  *'renewal answered late'(stage) {
    delayAnswers(stage, stage.host, 'pair.renew', LEASE_MS - 500 - stage.dice.below(2_000))
    yield* sleep(1.2 * LEASE_RENEW_MS)
    unplug(stage, stage.host)
    yield* sleep(OUTLASTS_TAKE_MS)
  },

  *'host booted alone'(stage) {
    const { dice, host } = stage
    unplug(stage, host)
    host.cutPower()
    yield* sleep(dice.below(5_000))
    host.start()
    yield* sleep(OUTLASTS_TAKE_MS)
  },

  *'leader cut off'(stage) {
    const { host } = stage
    yield* type(stage, host, 'raft.transfer', { group: 'site', to: host.terms.name })
    yield* sleep(LEASE_MS)
    unplug(stage, host)
    yield* sleep(OUTLASTS_TAKE_MS)
  },

  *'old terms arrive after the copy and then the host were lost'(stage) {
    const terms = pairOf(stage)
    const heal = unplug(stage, stage.standby)
    yield* sleep(ALONE_MS)
    stage.host.cutPower()
    heal()
    // The terms arrive several times, because the site first needs a leader.
    for (let waitedMs = 0; waitedMs < OUTLASTS_TAKE_MS; waitedMs += 2_000) {
      proposeLate(stage, terms)
      yield* sleep(2_000)
    }
  },

  // The standby's log still has the VM armed, while the host has gone on without it.
  *'log recovered at the standby'(stage) {
    unplug(stage, stage.standby)
    yield* sleep(ALONE_MS)
    recover(stage.standby)
    yield* sleep(OUTLASTS_TAKE_MS)
  },

  *'standby stopped while the witness is cut off'(stage) {
    const { host, standby, witness } = stage
    unplug(stage, witness)
    standby.stop(() => {})
    if (yield* poll(OUTLASTS_TAKE_MS, () => host.hypervisor.isFrozen(stage.vm), 250))
      throw new Violation('no freeze', `${VM} is frozen on ${host.terms.name}`)
  },

  "standby's folder restored while its copy stays open": ({ standby }) =>
    restoreFolder(standby, standby.backup()),

  *'VM restored in a recovered log before its lease is waived'(stage) {
    const restoreVm = yield* snapshotVm(stage)
    yield* untilArmed(stage)
    const heal = unplug(stage, stage.host)
    recover(stage.host)
    yield* sleep(2_000)
    restoreVm()
    // The standby learns the VM's new epoch before it is asked for the waiver.
    delayAnswers(stage, stage.host, 'pair.waive', Infinity)
    heal()
    yield* sleep(LEASE_MS)
  },

  *"host's folder restored with a lease from before the VM's epoch"(stage) {
    const restoreVm = yield* snapshotVm(stage)
    yield* untilArmed(stage)
    const backup = stage.host.backup()
    restoreVm()
    yield* sleep(500)
    yield* restoreFolder(stage.host, backup)
  },

  *"terms that arm arrive after the host's folder was restored"(stage) {
    const { host, vm } = stage
    yield* setFailover(stage, 'manual')
    const synced = pairOf(stage)
    yield* restoreFolder(host, host.backup())
    // The host has caught up with a log that lacks those terms, and is cut off before it proposes its own.
    yield* poll(10_000, () => host.node?.context.unconfirmedGrants.whyCatchingUp() === undefined, 0.2)
    const heal = unplug(stage, host)
    yield* sleep(5_000)
    proposeLate(stage, { ...synced, n: synced.n + 1, state: 'armed', reserves: true })
    host.hypervisor.crashGuest(vm)
    yield* sleep(OUTLASTS_TAKE_MS)
    heal()
    yield* sleep(10_000)
    yield* setFailover(stage, 'automatic')
  },

  *'driver slow to end a link that is wanted again'(stage) {
    const { host, mends, vm } = stage
    host.pairing.slowUnpairMs = 15_000
    mends.push(() => (host.pairing.slowUnpairMs = 0))
    host.peer?.life.run(() => host.node?.context.pairs.host.whileAlone(vm, 'its disks are changed', () => {}))
    yield* sleep(14_000)
    unplug(stage, host)
    yield* sleep(OUTLASTS_TAKE_MS)
  },

  "host's log and folder restored from before the lease": (stage) => forgetLease(stage, 'older note'),
  "host's log and folder restored from before the pair": (stage) => forgetLease(stage, 'no note'),

  // A standby that has promised not to take the VM keeps that promise, because its host may go on without the copy.
  *'forced takeover fails after a waiver'(stage) {
    const { standby, vm, witness } = stage
    const { epoch, n } = pairOf(stage)
    const roles = standby.node?.context.pairs
    yield* type(stage, witness, 'raft.transfer', { group: 'site', to: stage.host.terms.name })
    unplug(stage, stage.host)
    const heal = stage.cluster.cutOff(standby, [witness])
    yield* waitFor((done) => roles?.standby.waive({ vm, epoch, n, holds: epoch }, done))
    roles?.standby.takeByForce(vm, () => {})
    // The connection ends meanwhile, and with it the proposal.
    yield* sleep(TAKE_MS)
    heal()
    if (yield* poll(TAKE_MS, () => runsOn(standby), 250))
      throw new Violation(
        'one owner',
        `${standby.terms.name} has taken ${VM} under a lease that it had waived`,
      )
  },

  // The VM must not start from its images, which lack the writes in the copy. It waits for `vm restore`.
  *"takeover lost by the log and by the standby's folder"(stage) {
    const { host, standby, vm } = stage
    const restoreVm = yield* snapshotVm(stage)
    yield* untilArmed(stage)
    const backup = standby.backup()
    // The standby does not get as far as turning the copy into the VM's disks.
    if (standby.node !== undefined) standby.node.context.pairs.standby.promote = () => {}
    const heal = unplug(stage, host)
    yield* poll(OUTLASTS_TAKE_MS, () => standby.node?.context.vms.grantOf(vm))
    recover(host)
    heal()
    yield* poll(60_000, () => host.node?.context.agreement.site.state.vms[vm]?.host === standby.terms.id)
    yield* restoreFolder(standby, backup)
    yield* sleep(5_000)
    restoreVm()
  },
}

const runsOn = ({ hypervisor }: SimHost): boolean => hypervisor.runningGuests().length > 0

/** Restores the log and the folder of a host that is cut off, so that neither has the lease. The standby must get the VM. */
function* forgetLease(stage: Stage, folder: 'older note' | 'no note'): Routine {
  const { host, standby } = stage
  yield* setFailover(stage, 'manual')
  yield* type(stage, host, 'raft.snapshot.save', { group: 'site', path: 'site.snap' })
  const backup = new Map(host.backup())
  if (folder === 'no note') assert(backup.delete(key('pair', stage.vm)))
  yield* setFailover(stage, 'automatic')
  yield* untilArmed(stage)
  unplug(stage, host)
  yield* restoreFolder(host, backup, host.snapshots.get('site.snap'))
  yield* sleep(OUTLASTS_TAKE_MS)
  if (!runsOn(standby)) throw new Violation('taken in time', `${VM} does not run on ${standby.terms.name}`)
}
