/**
 * Replaces a dead host with a spare that has joined (node/state/spares.ts). The mesh's leader runs the commands that an
 * operator would otherwise type:
 *
 *   recover the site's log, if the host had its majority ─▶ label the spare ─▶ fail each VM over, by force ─▶ fleets make the others anew
 *     ─▶ make the spare the witness that the host was
 *
 * For a host that has joined a site without hosts on a plain token, it takes only the first step. Each step begins with
 * what the site's log still has on the dead host, so another leader goes on with the rest.
 */
import { describeFailure, type Failure } from '../../../../protocols/errors.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import { must, type Outcome, refuse } from '../../../../protocols/outcome.ts'
import { newestFirst } from '../../../../protocols/raft/newest-log.ts'
import { attempt, parallel, poll, type Routine, sleep } from '../../../base/routine.ts'
import { listed } from '../../../base/text.ts'
import type { Answer } from '../../../rpc/operations.ts'
import { siteGroupOf } from '../../../state/genesis.ts'
import { homeOf, replaceable } from '../../../state/mesh.ts'
import { fullName } from '../../../state/peer-names.ts'
import type { NamedVm, Spare } from '../../../state/spares.ts'
import { ask, askHere } from '../../../toolkit/ask.ts'
import { awaitJob } from '../../../toolkit/jobs/remote-job.ts'
import { type Job, startJob } from '../../../toolkit/jobs/runner.ts'
import { proposeMesh } from '../../../toolkit/logs.ts'
import type { Loop } from '../../../toolkit/loops.ts'
import { recordLeft } from '../../../toolkit/assets.ts'
import { findHolders, possibleHolders } from '../../mesh/log-holders.ts'
import { CHECK_MS } from '../failover-site.ts'
import { findDropped, type Joined } from './dropped-vms.ts'
import type { Context } from '../context.ts'

type Vm = Answer<'spare.survey'>['vms'][number]

/** The bounds of the retry delay. The first retries are quick, because the site's VMs are down meanwhile. */
const RETRY_MS = { first: 500, max: 30_000 }
/**
 * The time after which the replacement of a dead host by a spare is given up. By then the recovery points are not the
 * points that the operator agreed to start from.
 */
const GIVE_UP_MS = 24 * 3_600_000
/**
 * The failure codes that are temporary, such as a missing leader or a link that is down. Any other failure needs an
 * operator.
 */
const PASSING: ReadonlySet<Failure['code']> = new Set([
  'NO_LEADER',
  'NO_QUORUM',
  'NOT_LEADER',
  'OUTCOME_UNKNOWN',
  'PEER_UNREACHABLE',
  'PEER_BUSY',
  'STOPPING',
  'TIMEOUT',
  'HOST_SILENT',
  'FAILOVER_DUE',
  'FAILOVER_NO_MAJORITY',
  'BUSY',
])
/**
 * The number of attempts for failures that are not known to be temporary. A new host must report its abilities before a
 * VM fits, and a download may be interrupted.
 */
const ATTEMPTS_OF_OTHERS = 5

export const SPARES: Loop<Context> = {
  name: 'spares',
  on: 'mesh-leader',
  due: (context) =>
    Object.values(context.agreement.mesh.state.spares ?? {}).flatMap((spare) =>
      isDue(context, spare) ? spare.id : [],
    ),
  delayMs: 100,
  retryMs: 5_000,
  *run(context, id) {
    const { agreement, jobs, ports } = context
    const { peers, sites, spares } = agreement.mesh.state
    const spare = spares?.[id] as Spare
    const { host, peer } = spare
    const site = sites[peers[peer ?? '']?.site ?? '']?.name
    const subject = fullName(agreement.mesh.state, spare.isPlain ? (peer ?? host) : host) ?? ''
    let vms: NamedVm[] = []
    if (peer !== undefined && site !== undefined) {
      const { job } = yield* startJob(context, { kind: 'replace', subject }, (own) =>
        (spare.isPlain ? reopen : replace)(context, own, { ...spare, peer, site }),
      )
      yield* poll(Infinity, () => jobs.get(job)?.state !== 'running')
      if (!spare.isPlain) vms = yield* findDropped(context, { ...spare, peer, site })
    } else if (isWaiting(context, spare)) {
      // The supposedly dead host is asked directly, because a peer that has just started assumes that all other peers
      // are alive.
      if (!(yield* attempt(ask(context, host, 'peer.votes', { name: host }))).ok)
        return { restMs: RETRY_MS.max }
      ports.events.record('spare-refused', { host: subject })
    }
    const dropped = vms.length > 0 && { dropped: { vms, atMs: Math.round(ports.clock.wallMs()) } }
    yield* proposeMesh(context, { kind: 'spare-end', id, ...(peer && { peer }), ...dropped })
    return undefined
  },
}

function isDue(context: Context, spare: Spare): boolean {
  const { agreement, observation } = context
  const isWatched =
    spare.peer === undefined ? isWaiting(context, spare) : spare.peer in agreement.mesh.state.peers
  const watched = spare.peer ?? spare.host
  return (
    !isWatched || (watched in agreement.mesh.state.peers && observation.liveness.stateOf(watched) === 'alive')
  )
}

function isWaiting({ agreement: { mesh }, observation }: Context, { host, id }: Spare): boolean {
  const token = mesh.state.tokens[id]
  return (
    token?.state === 'open' &&
    observation.time().confirmedMs <= token.expiresMs &&
    replaceable(mesh.state, host, mesh.level) !== undefined
  )
}

/** Gives a leader to a site whose hosts were all removed before its new host joined. */
function* reopen(context: Context, job: Job, spare: Joined): Routine<{ vms: string }> {
  job.phase('recovering')
  must(yield* persist(context, job, () => findStranded(context, spare)))
  return { vms: '' }
}

function* replace(context: Context, job: Job, spare: Joined): Routine<{ vms: string }> {
  const host = fullName(context.agreement.mesh.state, spare.host) ?? spare.site
  context.ports.events.record('host-replaced', { host, job: job.id })
  job.phase('recovering')
  const vms = must(yield* persist(context, job, () => findStranded(context, spare)))
  const labels = { name: spare.peer, set: spare.labels, remove: [], dryRun: false }
  must(yield* persist(context, job, () => askHere(context, 'peer.label', labels)))
  // A VM whose device the spare lacks does not come back, which is a problem of its own.
  const folders = vms.flatMap(({ assets = [] }) => assets).filter(({ kind }) => kind === 'folder')
  const site = context.agreement.mesh.state.peers[spare.peer]?.site ?? ''
  must(yield* persist(context, job, () => recordLeft(context, site, site, folders)))
  job.phase('starting')
  const faults = yield* parallel(vms, function* (vm) {
    const outcome = yield* persist(context, job, () => bringBack(context, job, spare, vm))
    return outcome.ok ? [] : [`${vm.name} (${describeFailure(outcome.failure)})`]
  })
  const forks = yield* parallel(spare.forks ?? [], function* (vm) {
    const outcome = yield* persist(context, job, () => fork(context, job, spare, vm))
    if (!outcome.ok) faults.push([`${vm} (${describeFailure(outcome.failure)})`])
    return outcome.ok ? outcome.value : []
  })
  // The operator has agreed to the loss of the VMs that have no replica if no copy of the site's log was left.
  if (spare.forks === undefined)
    for (const { name } of yield* findDropped(context, spare))
      faults.push([`${name} (the recovered log lacks it)`])
  for (const name of spare.witnessOf ?? []) {
    const outcome = yield* attempt(becomeWitness(context, spare, name))
    if (!outcome.ok) faults.push([`the vote as witness of ${name} (${describeFailure(outcome.failure)})`])
  }
  if (faults.flat().length > 0)
    refuse({ code: 'USAGE', why: `the spare did not get ${listed(faults.flat())}`, next: 'godwit status' })
  return { vms: [...vms.map(({ name }) => name), ...forks.flat()].join(', ') }
}

/** Makes the spare the witness of another site, unless that site has got another witness meanwhile. */
function* becomeWitness(context: Context, { host, peer }: Joined, name: string): Routine {
  const witnesses = yield* askHere(context, 'site.witnesses', { name })
  if (witnesses.every(({ peerId }) => peerId === host))
    yield* askHere(context, 'site.witness', { name, peer })
}

/**
 * Returns the VMs that are still on the dead host. If the spare's site has no leader, this starts the recovery of its
 * log and fails.
 */
function* findStranded(context: Context, spare: Joined): Routine<Vm[]> {
  const { expected, forks, host, isPlain, peer, site } = spare
  const { isLed, vms } = yield* ask(context, peer, 'spare.survey', { site, host }, { timeoutMs: CHECK_MS })
  if (isLed) return vms
  const group = siteGroupOf({ siteName: site })
  const { holders, silent } = yield* findHolders(context, group)
  const { peers } = context.agreement.mesh.state
  const isOfSite = (other: PeerId): boolean => peers[other]?.site === peers[peer]?.site
  const [newest] = holders
  const isSure = possibleHolders(context, peers[peer]?.site ?? '', silent).length === 0
  // No log is recovered while a host of the site is silent, since that host may be the leader. Nor is a log that is
  // older than the copy from which the spare was ordered, while a silent peer may have that copy.
  const isAsOrdered = newest !== undefined && newestFirst(newest, expected ?? newest) <= 0
  if (newest !== undefined && !silent.some(isOfSite) && (isAsOrdered || isSure))
    yield* ask(context, newest.peer, 'spare.recover', { site }, { timeoutMs: CHECK_MS })
  // The site starts with an empty log only if every peer that could have a copy has answered that it has none.
  if (newest === undefined && (isPlain || forks) && isSure)
    yield* ask(context, peer, 'spare.recover', { site, isAnew: true }, { timeoutMs: CHECK_MS })
  refuse({ code: 'NO_LEADER', group, afterMs: 0 })
}

function* bringBack(context: Context, job: Job, spare: Joined, { fleet, id }: Vm): Routine {
  const isStranded = (yield* findStranded(context, spare)).some((vm) => vm.id === id)
  if (fleet !== undefined && spare.anew.includes(id)) {
    if (isStranded) yield* askHere(context, 'vm.delete', { name: id, force: true })
    yield* askHere(context, 'fleet.order', {
      name: fleet,
      site: spare.site,
      order: 'recreate',
      dryRun: false,
    })
    return
  }
  if (!isStranded) return
  const atSpare = yield* attempt(askHere(context, 'vm.failover.plan', { name: id, to: spare.peer }))
  // If the VM cannot fail over to the spare, any host is accepted. A synchronous copy starts only on its standby, and
  // the spare may be too small.
  const plan = atSpare.ok ? atSpare.value : yield* askHere(context, 'vm.failover.plan', { name: id })
  if (plan.mode === 'fork' || plan.leavesSite !== undefined)
    refuse({ code: 'NO_LEADER', group: siteGroupOf({ siteName: spare.site }), afterMs: 0 })
  const order = { name: id, point: plan.point.id, to: plan.toId, force: true, early: spare.early }
  yield* awaitJob(context, job, plan.toId, (yield* askHere(context, 'vm.failover', order)).job)
}

/** Makes a new VM from the replica of a VM that the site's empty log lacks, and returns its name if one was made. */
function* fork(context: Context, job: Job, { early, peer }: Joined, vm: VmId): Routine<string[]> {
  const { state } = context.agreement.mesh
  // A limited site can write this list, so it must not get another site's VM through the rights of the mesh's leader.
  if (homeOf(state, vm).site !== state.peers[peer]?.site) return []
  const order = { name: vm, to: peer }
  const plan = yield* attempt(askHere(context, 'vm.failover.plan', order))
  if (!plan.ok && plan.failure.code === 'TWIN_RUNS') return []
  const { as } = must(plan)
  yield* awaitJob(
    context,
    job,
    peer,
    (yield* askHere(context, 'vm.failover', { ...order, force: true, early })).job,
  )
  return [as]
}

function* persist<T>({ ports: { clock } }: Context, job: Job, step: () => Routine<T>): Routine<Outcome<T>> {
  const begunMs = clock.nowMs()
  for (let others = 0; ;) {
    job.endIfCancelled('the replacement')
    const outcome = yield* attempt(step())
    const passedMs = clock.nowMs() - begunMs
    if (outcome.ok || passedMs > GIVE_UP_MS) return outcome
    if (!PASSING.has(outcome.failure.code) && ++others === ATTEMPTS_OF_OTHERS) return outcome
    yield* sleep(Math.min(RETRY_MS.max, RETRY_MS.first * 2 ** others + passedMs / 20))
  }
}
