/**
 * Starts the VMs of another site from this peer's replicas when their leases have ended, and answers the requests of
 * their hosts. The loop has one key for each site whose VMs are armed here.
 *
 *   renewals arrive     check now and then that each VM could start here, and disarm those that could not
 *   they have stopped   watch that the mesh has a leader, and turn the newest replicas into whole images
 *   the lease is over   bar renewals ─▶ commit `vm-recover` with the lease's number ─▶ start the guest (../lost-site/recover.ts)
 *
 * Each VM is in its own row of this table, because one host of a site may fail while the others renew.
 */
import { humanBytes } from '../../../../protocols/wording/amounts.ts'
import { atHost, because, type Reason } from '../../../../protocols/causes.ts'
import { compareEpochs } from '../../../../protocols/epoch.ts'
import type { VmId } from '../../../../protocols/ids.ts'
import {
  SITE_ARM_FREE_BYTES,
  SITE_LEASE_DISARM_MS,
  SITE_TAKE_LED_MS,
  SITE_TAKE_MS,
  UNPROTECTED_WHY_MAX,
} from '../../../../protocols/limits.ts'
import { refuse } from '../../../../protocols/outcome.ts'
import { type Arming, compareArmings } from '../../../../protocols/pairs.ts'
import { attempt, parallel, poll, type Routine, spawn } from '../../../base/routine.ts'
import { shortened } from '../../../base/text.ts'
import { hasLessFree } from '../../../observation/history/disk-trend.ts'
import { homeOf } from '../../../state/mesh.ts'
import { type Armed, armedAt, armedIn } from '../../../state/site-leases.ts'
import { memory } from '../../../toolkit/feature.ts'
import { type Job, type JobResult, startJob } from '../../../toolkit/jobs/runner.ts'
import { catchUp } from '../../../toolkit/logs.ts'
import type { Loop } from '../../../toolkit/loops.ts'
import { claimMachine } from '../../../toolkit/machine-claims.ts'
import { CANNOT_WRITE } from '../../../vm/disks-folder.ts'
import { ownPoint } from '../../points/catalog.ts'
import type { Holding } from '../../points/host/holdings.ts'
import { fetchPoint } from '../../points/point-jobs.ts'
import { planFromOwnReplicas, type Step } from '../lost-site/plan.ts'
import { takeVm } from '../lost-site/recover.ts'
import type { Context, Handlers } from '../context.ts'

const LOOK_MS = 1_000
/**
 * The interval at which the armed VMs are checked. A VM stays armed for this long after its room here has gone. A fault
 * of this host's disk is acted on at once.
 */
const CHECK_MS = 30_000
/** A takeover's job begins this long before the lease is over, to hide the time that its checks wait for the lost site. */
const LEAD_MS = 6_000
/** The pause before a takeover that has failed is tried again. */
const RETRY_MS = 30_000

type Watch = {
  checkedMs: number
  /** The serial numbers of the VMs' settings at the last pass. New settings, such as a placement rule, are checked at once. */
  serials: ReadonlyMap<VmId, number | undefined>
  /** The time since which every read of the mesh's log has succeeded. */
  ledSinceMs: number
  /** The VMs whose newest replica has been turned into whole images since their renewals stopped. */
  readonly prepared: Set<VmId>
  /** The earliest time of each VM's next takeover. It is Infinity while one is in progress. */
  readonly notBeforeMs: Map<VmId, number>
}

const watchesAt = memory(() => new Map<string, Watch>())

export const LEASE_REQUESTS = {
  *'lease.open'(context, { params: { vm, ...arming } }) {
    const why = yield* whyNotOpened(context, vm, arming)
    return why === undefined ? {} : { why: shortened(why.why, UNPROTECTED_WHY_MAX), cause: why.cause }
  },

  'lease.renew': ({ pairs }, { params }) =>
    params.of.flatMap(([vm, epoch, n]) => (pairs.holder.lessor.confirm(vm, { epoch, n }) ? [] : vm)),

  *'lease.waive'({ pairs }, { params: { holds, vm, ...arming } }) {
    return { isWaived: yield* pairs.holder.waive(vm, arming, holds) }
  },
} satisfies Handlers

export const SITE_TAKEOVERS: Loop<Context> = {
  name: 'site-takeovers',
  on: 'every-peer',
  due: (context) => [...new Set(armedHere(context).map(({ vm }) => siteOf(context, vm)))],
  delayMs: LOOK_MS,
  *run(context, site) {
    const watch = watchOf(context, site)
    const silent = armedHere(context, site).filter((each) => isSilent(context, each))
    const renewing = armedHere(context, site).filter((each) => !silent.some(({ vm }) => vm === each.vm))
    for (const vm of watch.prepared) if (!silent.some((each) => each.vm === vm)) watch.prepared.delete(vm)
    const tasks = [
      () => takeSilent(context, site, silent, watch),
      () => checkRenewing(context, site, renewing, watch),
    ]
    yield* parallel(tasks, (task) => task())
  },
}

/** Disarms those of the VMs that could not start here. A silent VM of the same site keeps its claim to room. */
function* checkRenewing(context: Context, site: string, renewing: readonly Armed[], watch: Watch): Routine {
  const { pairs, points, ports } = context
  if (renewing.length === 0) return
  if (whyDiskUnfit(context) !== undefined)
    return void (yield* parallel(renewing, (each) => pairs.holder.giveUp(each)))
  const seen = watch.serials
  watch.serials = new Map(renewing.map(({ vm }) => [vm, points.settings.of(vm)?.serial]))
  const hasNews = watch.serials.entries().some(([vm, serial]) => seen.has(vm) && seen.get(vm) !== serial)
  if (!hasNews && ports.clock.nowMs() < watch.checkedMs + CHECK_MS) return
  watch.checkedMs = ports.clock.nowMs()
  const steps = yield* planFor(context, site, armedHere(context, site), true)
  const isReady = ({ vm }: Armed): boolean =>
    steps.some((each) => each.vm.id === vm && each.vm.state === 'ready')
  const unable = renewing.filter((each) => !isReady(each) || !pairs.holder.mayTake(each))
  yield* parallel(unable, (each) => pairs.holder.giveUp(each))
}

/** Returns why this peer could not start a VM beside the armed VMs of the same site. Otherwise it opens the lease. */
function* whyNotOpened(context: Context, vm: VmId, arming: Arming): Routine<Reason | undefined> {
  const { peerName, siteName } = context.config.identity
  const here = `${siteName}/${peerName}`
  const unfit = whyDiskUnfit(context)
  if (unfit !== undefined) return atHost(here, unfit)
  const site = siteOf(context, vm)
  const others = armedHere(context, site).filter((each) => each.vm !== vm)
  const steps = yield* planFor(context, site, [...others, { vm, ...arming }], true)
  const own = steps.find((each) => each.vm.id === vm)
  if (own === undefined) return because('temporary', `${here} has no replica of its present disks yet`)
  const failed = [own, ...steps].find((each) => each.vm.state !== 'ready')?.vm
  if (failed !== undefined) {
    const what = failed.id === vm ? 'it' : `both it and ${failed.name}`
    return because(failed.causes?.[0] ?? 'other', `${here} could not start ${what}: ${failed.why}`)
  }
  const isOpen = yield* context.pairs.holder.open(vm, arming)
  return isOpen ? undefined : because('temporary', `${here} is not ready for a lease`)
}

function* takeSilent(context: Context, site: string, silent: readonly Armed[], watch: Watch): Routine {
  const { pairs, points, ports } = context
  const isLed = silent.length > 0 && (yield* attempt(catchUp(context, 'mesh'))).ok
  watch.ledSinceMs = isLed ? Math.min(watch.ledSinceMs, ports.clock.nowMs()) : Infinity
  if (!isLed) return
  for (const { vm } of silent.filter((each) => isArmedAs(context, each) && !watch.prepared.has(each.vm))) {
    watch.prepared.add(vm)
    yield* spawn(points.resolver.resolveNewest(vm))
  }
  // The mesh must have had a leader for a while, so that a host which returns together with the majority disarms first.
  if (ports.clock.nowMs() - watch.ledSinceMs < SITE_TAKE_LED_MS) return
  const due = silent.filter(
    (each) =>
      mayTake(context, each) &&
      pairs.holder.lessor.silentMs(each.vm) >= SITE_TAKE_MS - LEAD_MS &&
      ports.clock.nowMs() >= (watch.notBeforeMs.get(each.vm) ?? 0),
  )
  if (due.length === 0) return
  // The VMs whose leases end a few seconds later are planned too, because the names of dependencies may change here.
  const steps = yield* planFor(context, site, silent, false)
  for (const step of steps) {
    const armed = due.find(({ vm }) => vm === step.vm.id)
    if (armed === undefined) continue
    watch.notBeforeMs.set(armed.vm, Infinity)
    yield* startJob(context, { kind: 'failover', subject: step.vm.as }, (job) => {
      job.atEnd(() => watch.notBeforeMs.set(armed.vm, ports.clock.nowMs() + RETRY_MS))
      return takeOver(context, job, armed, step)
    })
  }
}

function* takeOver(
  context: Context,
  job: Job,
  armed: Armed,
  { point: newest, spec, vm: planned }: Step,
): Routine<JobResult> {
  const { pairs, points, ports } = context
  const { epoch, n, vm } = armed
  const { name } = planned
  const from = siteOf(context, vm)
  const holding =
    points.holdings.find(newest) ?? refuse({ code: 'NO_POINT', vm: name, which: `named ${newest.id}` })
  if (planned.state !== 'ready')
    refuse({ code: 'USAGE', why: `${name} cannot be taken over: ${planned.why}` })
  const point = yield* fetchPoint(context, job, ownPoint(context, holding))
  const claimed = yield* attempt(claimMachine(context, job, { id: vm, name }))
  // An operator has made a fork of the VM meanwhile, so it is never taken over under this lease.
  if (!claimed.ok && claimed.failure.code === 'TWIN_RUNS') yield* pairs.holder.giveUp(armed)
  if (!claimed.ok) refuse(claimed.failure)
  const silentMs = (): number => pairs.holder.lessor.silentMs(vm)
  yield* poll(LEAD_MS + LOOK_MS, () => silentMs() >= SITE_TAKE_MS)
  // The guest may have written more than promised beyond this point if a newer replica has arrived since the plan.
  const isDue =
    silentMs() >= SITE_TAKE_MS && mayTake(context, armed) && replicaFor(context, armed)?.point.id === point.id
  if (!isDue) refuse({ code: 'CANCELLED', what: `the takeover of ${name}, whose host has answered,` })
  job.endIfCancelled(`the takeover of ${name}`)
  const lostMs = Math.max(0, Math.round(ports.clock.wallMs() - silentMs() - point.atMs))
  yield* pairs.holder.bar(armed, point.id)
  return yield* takeVm(context, job, point, { from, spec, start: planned.start, lostMs, lease: { epoch, n } })
}

/**
 * Plans the start of VMs of one site from their newest replicas on this peer. A VM without such a replica is left out.
 * @param isTrial Whether the VMs still run at their site.
 */
function planFor(
  context: Context,
  site: string,
  vms: readonly (Arming & { vm: VmId })[],
  isTrial: boolean,
): Routine<Step[]> {
  const replicas = vms.flatMap((each) => replicaFor(context, each) ?? [])
  return planFromOwnReplicas(context, site, replicas, isTrial)
}

/** Returns the newest replica of a VM, if the host that has the lease has made it. */
function replicaFor({ points }: Context, { epoch, vm }: Arming & { vm: VmId }): Holding | undefined {
  const newest = points.holdings.of(vm).findLast(({ role }) => role === 'replica')
  return newest && compareEpochs(newest.point.epoch, epoch) === 0 ? newest : undefined
}

function isArmedAs({ agreement }: Context, armed: Armed): boolean {
  const present = armedIn(agreement.mesh.state, armed.vm)
  return present !== undefined && compareArmings(present, armed) === 0
}

/**
 * Returns why this host's disk rules out arming. Placement is content with less, so that a takeover which is due is
 * still tried on a disk that is almost full.
 */
function whyDiskUnfit({ config, observation }: Context): Reason | undefined {
  const sample = observation.sample(config.identity.peer)?.sample
  if (hasLessFree(sample, SITE_ARM_FREE_BYTES))
    return because('disk-full', `has less than ${humanBytes(SITE_ARM_FREE_BYTES)} free on its disk`)
  return sample?.writeFault && because('unwritable', CANNOT_WRITE)
}

const isSilent = ({ pairs }: Context, { vm }: Armed): boolean =>
  pairs.holder.lessor.silentMs(vm) >= SITE_LEASE_DISARM_MS

const mayTake = (context: Context, armed: Armed): boolean =>
  isArmedAs(context, armed) && context.pairs.holder.mayTake(armed)

const siteOf = ({ agreement }: Context, vm: VmId): string => homeOf(agreement.mesh.state, vm).site

const armedHere = (context: Context, site?: string): Armed[] =>
  armedAt(context.agreement.mesh.state, context.config.identity.peer).filter(
    ({ vm }) => site === undefined || siteOf(context, vm) === site,
  )

function watchOf(context: Context, site: string): Watch {
  const watches = watchesAt(context)
  const fresh = { checkedMs: context.ports.clock.nowMs(), serials: new Map(), ledSinceMs: Infinity }
  const watch = watches.get(site) ?? {
    ...fresh,
    prepared: new Set<VmId>(),
    notBeforeMs: new Map<VmId, number>(),
  }
  watches.set(site, watch)
  return watch
}
