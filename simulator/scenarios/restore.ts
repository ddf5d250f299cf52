/**
 * Hosts are restored from backups one after another, while VMs are created and moved. Their votes, grants and promises
 * since the backup are forgotten. Some peers were killed before, and some hosts lost power. Then an operator types
 * `peer replace`. After every event no VM runs twice, and a restored peer takes no part until it is replaced. At the
 * end no acknowledged write is lost, and every VM runs.
 */
import { votersOf } from '../../protocols/raft/configuration.ts'
import { Guests } from '../checkers/guests.ts'
import type { Cluster } from '../cluster.ts'
import type { SimHost } from '../host.ts'
import type { SimPeer } from '../network/network.ts'
import type { Operators } from '../operators.ts'
import { type Scenario, type ScenarioResult, Violation } from '../scenario.ts'
import { MOVES_AT_MS, movingVms } from './moving-vms.ts'

/** The virtual time after which there are no faults and no moves. */
const FAULTS_END_MS = 62_000
const MOVE_MS = { least: 300, range: 500 }
/**
 * One host is restored every `TURN_MS`. Its backup is `OLD_MS` old when it fails, and the restored peer is refused for
 * `REFUSED_MS` before it is replaced.
 */
const TURN_MS = 11_000
const OLD_MS = { least: 500, range: 4_500 }
const DOWN_MS = 300
const REFUSED_MS = { least: 1_000, range: 2_000 }
const CANCELS_MS = 700
/**
 * The share of restores in which the host fails right after it has offered a moving VM to its destination. The
 * destination then stalls until shortly after the host has returned and caught up.
 */
const OFFERED_SHARE = 0.3
const STALL_MS = { afterReturn: 600, most: 8_000 }
/**
 * The time for a move's offer to arrive, and for the source's mark (the file that reveals a restored data folder) to
 * reflect its promise never to run the VM again.
 */
const OFFER_MS = 100
/**
 * The interval of polling for the moment when a move's source offers its VM, which is shorter than a round trip inside
 * a site.
 */
const POLL_MS = 0.2

export const restore: Scenario = {
  name: 'restore',
  summary: 'hosts are restored from backups while VMs move, and operators replace their peers',
  virtualMs: 85_000,
  peers: 8,
  moments: [
    'formed',
    'a store was put back',
    'of a voter',
    'of a leader',
    'with a grant that was given up since',
    'without a grant that was taken since',
    'with an offer that is still open',
    'under guests that run',
    'of a host that lost power',
    'nothing noted since',
    'refused',
    'replaced',
    'believed again',
    'moved inside a site',
    'moved between sites',
  ],

  run(world, peers, moment) {
    const known = (name: string): void => (restore.moments.includes(name) ? moment(name) : undefined)
    const dice = world.random('nemesis')
    const moves = { dice, gapMs: MOVE_MS, untilMs: FAULTS_END_MS }
    const { cluster, operators } = movingVms(world, peers, known, moves)
    for (let at = FAULTS_END_MS; at < FAULTS_END_MS + 15_000; at += CANCELS_MS)
      world.after(at, () => operators.cancelAll())
    for (let at = MOVES_AT_MS; at + TURN_MS < FAULTS_END_MS; at += TURN_MS)
      world.after(at, () => turnBack(cluster, operators, dice.pick(cluster.hosts), moment))
    return { ...checks(cluster, operators), counts: () => operators.counts() }
  },
}

/** The hosts whose data folder was restored from a backup, and on which `peer replace` has not run yet. */
const refused = new WeakSet<SimHost>()

function turnBack(
  cluster: Cluster,
  operators: Operators,
  picked: SimHost,
  moment: (name: string) => void,
): void {
  const { world } = cluster
  const dice = world.random(`turn ${world.nowMs}`)
  // The host must not be needed for a majority. A group that loses its majority by a restore needs a recovery, which
  // the scenario role/recover-from-minority tests.
  const host = [picked, ...cluster.hosts].find((each) => each.running && isSpare(cluster, each))
  if (host === undefined) return
  const backup = host.backup()
  const then = heldBy(host)
  let onReturn = (): void => {}
  const strike = (): void => {
    // The restore is skipped if nothing was written since the backup, or only so recently that the mark file, which
    // reveals a restored data folder, does not show it yet.
    if (!host.isOutdated(backup)) return moment('nothing noted since')
    const now = heldBy(host)
    if ([...then].some((grant) => !now.has(grant))) moment('with a grant that was given up since')
    if ([...now].some((grant) => !then.has(grant))) moment('without a grant that was taken since')
    const roles = groupsOf(host).map(({ role }) => role)
    if (groupsOf(host).some(isVoter)) moment('of a voter')
    if (roles.includes('leader')) moment('of a leader')
    if (dice.chance(0.5)) {
      host.cutPower()
      moment('of a host that lost power')
    } else {
      if (host.hypervisor.runningGuests().length > 0) moment('under guests that run')
      host.kill()
    }
    host.restore(backup)
    refused.add(host)
    moment('a store was put back')
    world.after(DOWN_MS, () => host.start())
    world.after(DOWN_MS + dice.within(REFUSED_MS), () => replace(cluster, host, moment, onReturn))
  }
  if (!dice.chance(OFFERED_SHARE)) return void world.after(dice.within(OLD_MS), strike)
  operators.evacuate(host)
  whenOffered(cluster, host, world.nowMs + OLD_MS.range, (destination) => {
    moment('with an offer that is still open')
    // The move's destination stalls, so that it becomes the VM's host at about the time when the source is back.
    destination.life.pause()
    const resume = (): void => destination.life.resume()
    const lateMs = dice.below(STALL_MS.afterReturn)
    onReturn = () => world.after(lateMs, resume)
    world.after(STALL_MS.most, resume)
    world.after(OFFER_MS, strike)
  })
}

/** Calls `then` as soon as the host has promised to hand a moving VM over to a running peer. Gives up at `untilMs`. */
function whenOffered(
  cluster: Cluster,
  host: SimHost,
  untilMs: number,
  then: (destination: SimPeer) => void,
): void {
  const { network, world } = cluster
  const vms = host.node?.context.vms
  const promise = vms
    ?.promises()
    .find(
      ({ vm, m }) =>
        m !== undefined && vms.promisedTo(vm) === m && host.node?.context.jobs.get(m)?.phase === 'offering',
    )
  const destination = network.peer(promise?.to?.host ?? '')
  if (destination !== undefined) then(destination)
  else if (world.nowMs < untilMs) world.after(POLL_MS, () => whenOffered(cluster, host, untilMs, then))
}

function replace(
  { world }: Cluster,
  host: SimHost,
  moment: (name: string) => void,
  onReturn: () => void,
): void {
  if (host.node?.context.binding.mismatch === undefined)
    throw new Violation('bound', `${host.terms.name} takes part with a store that was put back`)
  moment('refused')
  host.kill()
  host.replace(() => {
    refused.delete(host)
    moment('replaced')
    host.start()
    const poll = (): void => {
      const { node } = host
      if (node === undefined) return
      if (node.context.unconfirmedGrants.whyCatchingUp() !== undefined) return void world.after(100, poll)
      moment('believed again')
      onReturn()
    }
    poll()
  })
}

const groupsOf = ({ node }: SimHost) =>
  node === undefined ? [] : [node.context.agreement.mesh, node.context.agreement.site]

const isVoter = (group: ReturnType<typeof groupsOf>[number]): boolean =>
  votersOf(group.status().configuration).includes(group.member)

/** Returns whether each group in which the host votes would still have a live majority without the host. */
function isSpare({ hosts }: Cluster, host: SimHost): boolean {
  const living = new Set(
    hosts.filter((each) => each !== host).flatMap((each) => groupsOf(each).map(({ member }) => member)),
  )
  return groupsOf(host).every((group) => {
    const voters = votersOf(group.status().configuration)
    return !isVoter(group) || voters.filter((member) => living.has(member)).length > voters.length / 2
  })
}

const heldBy = ({ node }: SimHost): Set<string> =>
  new Set(node?.context.vms.grants().map(({ vm, epoch }) => `${vm} ${epoch.join('.')}`))

function checks(cluster: Cluster, operators: Operators): ScenarioResult {
  const guests = new Guests(cluster)
  return {
    check() {
      guests.check()
      for (const host of cluster.hosts) {
        if (!refused.has(host)) continue
        const part = groupsOf(host).find(({ role }) => role !== 'follower')
        if (part !== undefined)
          throw new Violation('bound', `${host.terms.name} is ${part.role} of ${part.name} with an old store`)
      }
    },
    end() {
      guests.count()
      operators.checkWrites()
      guests.runAsAgreed(operators.agreed())
      const ready = cluster.hosts.filter(({ node }) => node?.ready() === true).length
      if (ready !== cluster.hosts.length)
        throw new Violation('one mesh', `${ready} of ${cluster.hosts.length} peers are ready`)
    },
  }
}
