/**
 * Decides what a site's leader does next for one fleet, and what it reports. The functions are pure:
 * node/features/fleets/site-fleet.ts performs the steps, and asks again.
 *
 *   fetch the images ─▶ wait for the hours ─▶ a candidate: ask the mesh ─▶ make a recovery point ─▶ one entry (members.ts) ─▶ checks
 *
 * Invariants: one VM is down at a time. A candidate begins only right after the mesh has confirmed it. A failed
 * revision is retried only at an operator's request. Nothing deletes a VM.
 */
import type { DiskState } from '../../../../protocols/disk-state.ts'
import { describeFailure } from '../../../../protocols/errors.ts'
import type { FleetReport, SiteFleetState } from '../../../../protocols/fleets.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import { isActive, type WallTime } from '../../../../protocols/rate/schedule.ts'
import { fleetOfVm, type Head, type Member, type SiteFleet } from '../../../state/fleets/site-fleets.ts'
import { deletedUnder, type SiteState, type SiteVm } from '../../../state/site.ts'
import { countOf } from './counts.ts'
import { isConflict, isLasting } from './local-changes.ts'
import {
  type BeforeUpdate,
  changesOf,
  created,
  type Entry,
  graceOf,
  isToRun,
  nameOf,
  newMember,
  passed,
  relabelled,
  planRollback,
  planRollbackFromImages,
  settled,
  planScaleChange,
  type Target,
  targetOf,
  unchanged,
  updated,
  withoutSign,
} from './members.ts'
import { recordNamed } from '../../../state/volumes.ts'
import { afterReplacement } from './compare-disks.ts'
import { type BootTrial, HOLD_MS } from '../../../vm/boot-trial.ts'
import { specOf } from '../../../vm/spec/stored-spec.ts'
import { isUnder } from '../../../vm/spec/spec-paths.ts'
import { type Placed, placedIn } from '../../../state/fleets/fleet-vms.ts'
import type { BareCode } from '../../../../protocols/causes.ts'

/**
 * The results of a VM's checks under its current revision. Time in which its host did not answer counts as neither
 * failing nor passing.
 */
export type Trial = {
  /** The total time for which the checks have failed. */
  readonly failingMs: number
  /** The time for which the checks have passed without a break, or `undefined` while they do not pass. */
  readonly passingMs: number | undefined
  readonly why: string
  /** What the guest's signs of life say. It is absent if the VM's host runs release 0.3.0, or has not answered. */
  readonly boot?: BootTrial | undefined
  /**
   * The id of the renewal (the restart with new disks or hardware) that the VM's host has completed. `saved` holds the
   * disks of the snapshot that the host took for it.
   */
  readonly renewed?: string | undefined
  readonly saved?: DiskState | undefined
  /**
   * The id of the renewal (the VM's restart with new disks or hardware) whose images the VM's host has failed to
   * download.
   */
  readonly unfetched?: string | undefined
}

export type Facts = {
  readonly site: string
  readonly siteName: string
  readonly time: () => WallTime
  readonly newId: () => string
  /** Whether the mesh offers a revision of the fleet other than the site's target revision. */
  readonly isOutdated: boolean
  /** Whether the mesh's leader has just confirmed that this site may begin its target revision. */
  readonly isConfirmed: boolean
  readonly isPaused: boolean
  /** The number of the fleet's stable revision, or 0. */
  readonly stable: number
  readonly loads: readonly number[]
  /**
   * Returns whether a host has the images of the target revision. A `host` of `undefined` stands for a host that may
   * get a new VM.
   */
  hasImages(host: PeerId | undefined): boolean
  pointOf(vm: SiteVm): BeforeUpdate | undefined
  /** Returns how long a guest has kept running since the fleet stopped it, or `undefined` once the guest is off. */
  lingerMs(vm: SiteVm): number | undefined
  trialOf(member: Member): Trial | undefined
}

export type Step =
  | { readonly kind: 'commit'; readonly entry: Entry }
  | { readonly kind: 'fetch'; readonly host: PeerId | undefined }
  | { readonly kind: 'confirm' }
  | { readonly kind: 'point'; readonly vm: SiteVm; readonly spec: string }
  | { readonly kind: 'create'; readonly member: Member }
  | { readonly kind: 'check'; readonly placed: Placed }

type Note = { readonly why?: string; readonly code?: BareCode }
type Progress = Note & { readonly state: SiteFleetState; readonly step?: Step | undefined }
type Scene = {
  readonly site: SiteState
  readonly fleet: SiteFleet
  readonly all: readonly Placed[]
  readonly facts: Facts
}

/**
 * Returns the interval at which the site's leader commits how long the health checks of a fleet's VM have been failing.
 * A new leader loses at most this much of that time. Each commit costs a log entry, which also goes to the log copies
 * at other sites.
 */
const trialStepMs = (deadlineMs: number): number => Math.max(5_000, deadlineMs / 60)

/** A guest that gives no sign of life is watched at least this long, so that firmware can find its disk unbootable. */
const SILENT_MS = 60_000

const commit = (entry: Entry): Step => ({ kind: 'commit', entry })

/** Returns the fleet's next steps and the site's report. The `upkeep` steps run even while the `update` is blocked. */
export function stepsOf(
  site: SiteState,
  fleet: SiteFleet,
  facts: Facts,
): { upkeep: Map<string, Step | undefined>; update: Step | undefined; report: FleetReport } {
  const all = placedIn(site, fleet)
  const target = targetOf(fleet.head)
  const { head } = fleet
  const scene = { site, fleet, all, facts }
  const upkeep = new Map(all.map((each) => [each.vm.name, upkeepOf(scene, each)]))
  const count =
    target && !head.target?.isPruned ? countOf(target.count, head.count, facts.loads, facts.time) : head.count
  if (count !== head.count) upkeep.set('the count', commit({ head: { ...head, count } }))
  const { step, ...progress } = progressOf(scene, target)
  const changes = all.flatMap(changesOf)
  const conflicts = changes.filter(isConflict).length
  const counted = all.filter(({ member }) => member.index < (target?.count.max ?? 0))
  const report = {
    name: fleet.name,
    revision: counted.length === 0 ? 0 : Math.min(...counted.map(({ member }) => member.has.revision)),
    target: head.target?.revision ?? 0,
    ...(head.failed &&
      head.failed.revision > (head.target?.revision ?? 0) && {
        why: `revision ${head.failed.revision} has failed here: ${head.failed.why}`,
      }),
    ...progress,
    ...whyUnproven(progress, counted),
    running: all.filter(({ vm }) => vm.wanted === 'running' || facts.lingerMs(vm) !== undefined).length,
    ...(changes.length > 0 && { changes: changes.length }),
    ...(conflicts > 0 && { conflicts }),
  }
  return { upkeep, update: count === head.count ? step : undefined, report }
}

/**
 * Returns a note for the report about a VM that has not passed its checks. The states `held` and `waiting` must not
 * hide a VM that may be broken.
 */
function whyUnproven({ state }: Progress, counted: readonly Placed[]): Note | undefined {
  if (state !== 'held' && state !== 'waiting') return undefined
  const found = counted.find(
    (each) => isToRun(each) && (each.member.phase === 'stuck' || (state === 'held' && isDown(each))),
  )
  return (
    found && {
      code: 'unproven',
      why: `${found.vm.name} has not passed its checks with revision ${found.member.has.revision}`,
    }
  )
}

const isOnTrial = (placed: Placed): boolean =>
  ['checking', 'baking', 'returning'].includes(placed.member.phase) &&
  (isToRun(placed) || placed.vm.renewal !== undefined)

const isDown = (placed: Placed): boolean =>
  placed.member.phase === 'creating' || (isOnTrial(placed) && placed.member.phase !== 'baking')

function upkeepOf(scene: Scene, placed: Placed): Step | undefined {
  const { facts } = scene
  const { head } = scene.fleet
  const { member, vm } = placed
  const { before, has, phase } = member
  if (phase === 'creating') return commit(created(placed))
  if (vm.move !== undefined) return undefined
  if (member.replaced !== undefined) return commit(afterReplacement(scene.site, head, placed, facts.newId()))
  if (member.isSpare !== member.index >= head.count) return commit(planScaleChange(placed, !member.isSpare))
  if (!vm.kill && (facts.lingerMs(vm) ?? 0) > graceOf(has))
    return commit({ change: { ...unchanged(vm), wanted: 'stopped', kill: true } })
  // A VM that has failed even after its rollback is still checked, because the site's staff may repair it. `fleet hold`
  // stops the checks, which also keeps a rollback from undoing a repair.
  if (
    vm.renewal === undefined &&
    (head.isHeld || !(isOnTrial(placed) || (phase === 'stuck' && isToRun(placed))))
  )
    return undefined
  const { boot, failingMs = 0, passingMs, renewed, saved, unfetched, why = '' } = facts.trialOf(member) ?? {}
  if (saved !== undefined && before !== undefined && before.renewal === vm.renewal?.id)
    return commit({ member: { ...member, before: { ...before, disks: [...saved], renewal: '' } } })
  if (vm.renewal !== undefined && renewed === vm.renewal.id) {
    const { renewal: _, ...change } = unchanged(vm)
    return commit({ change })
  }
  if (unfetched !== undefined && unfetched === vm.renewal?.id && phase !== 'checking') {
    const afresh = planRollbackFromImages(placed, facts.newId())
    if (afresh !== undefined) return commit(afresh)
  }
  const isUnrecorded = failingMs - (member.failingMs ?? 0) >= trialStepMs(has.deadlineMs)
  if (isUnrecorded && failingMs < has.deadlineMs && phase !== 'stuck')
    return commit({ member: { ...member, failingMs: Math.round(failingMs) } })
  if (passingMs !== undefined && phase === 'checking')
    return commit({ member: { ...member, phase: 'baking' } })
  if (passingMs !== undefined && (phase !== 'baking' || hasBaked(member, passingMs, boot)))
    return commit(passed(member, boot?.state !== 'silent'))
  const hasTime = failingMs < has.deadlineMs && boot?.state !== 'failed'
  if (passingMs !== undefined || hasTime || phase === 'stuck' || head.isHeld) return { kind: 'check', placed }
  if (phase === 'returning') return commit({ member: { ...member, phase: 'stuck' } })
  const failed = { revision: has.revision, digest: has.digest, why: `${vm.name}: ${why}`.slice(0, 300) }
  return commit({ ...wayBack(scene, placed), head: { ...head, failed } })
}

function hasBaked({ before, has }: Member, passingMs: number, boot: BootTrial | undefined): boolean {
  const { bakeMs, deadlineMs } = has
  // A new VM has no working guest to go back to, so it is not held up for long.
  const silentMs = before === undefined ? HOLD_MS : SILENT_MS
  const watchMs = boot?.state === 'silent' ? Math.min(deadlineMs, silentMs) : 0
  return passingMs >= Math.max(bakeMs, watchMs) && boot?.state !== 'starting'
}

function wayBack({ facts, site }: Scene, placed: Placed): Entry {
  const isAtDeadEnd = facts.trialOf(placed.member)?.boot?.state === 'failed'
  const back = planRollback(site, placed, facts.newId(), isAtDeadEnd)
  return back.ok ? back.value : settled(placed.member, 'stuck')
}

/**
 * Returns whether the target revision has already failed at this site. A later revision that produces the same VM
 * counts as a request to retry.
 */
const hasFailed = ({ failed, target }: Head, { digest, revision }: Target): boolean =>
  failed?.digest === digest && (failed.revision === revision || target?.isProven === true)

function progressOf(scene: Scene, target: Target | undefined): Progress {
  const { all, facts, fleet } = scene
  const { head } = fleet
  if (head.isHeld) return { state: 'held' }
  if (head.target?.isPruned === true) return pruning(scene, target)
  if (target === undefined) return { state: 'fetching' }
  if (all.some(({ member }) => member.replaced !== undefined)) return { state: 'updating' }
  const counted = all.filter(({ member }) => member.index < target.count.max)
  const why = head.failed?.why ?? ''
  const isStuck = counted.some(
    ({ member }) => member.phase === 'stuck' && member.has.digest !== head.failed?.digest,
  )
  const follower = all.find(
    ({ member }) =>
      member.before &&
      member.has.revision === head.failed?.revision &&
      member.has.digest === head.failed.digest,
  )
  if (hasFailed(head, target) || follower !== undefined) {
    const step = follower && !all.some(isDown) ? commit(wayBack(scene, follower)) : undefined
    return hasFailed(head, target)
      ? { state: isStuck ? 'stuck' : 'failed', why, step }
      : { state: 'updating', step }
  }
  const { failed, ...retried } = head
  if (failed?.digest === target.digest) return { state: 'updating', step: commit({ head: retried }) }
  // The doubt about a guest lasts through later revisions that restart nothing, until one of them is stable.
  const accepted = all.find(
    ({ member }) =>
      member.phase === 'done' && member.sign === 'unseen' && member.has.revision <= facts.stable,
  )
  if (accepted !== undefined)
    return { state: 'updating', step: commit({ member: withoutSign(accepted.member) }) }
  const isBehind = (each: Placed): boolean =>
    each.member.has.digest !== target.digest ||
    changesOf(each).some(({ key }) => isUnder(target.locked, key) && !isLasting(key))
  const same = counted.find((each) => !isBehind(each) && each.member.has.revision !== target.revision)
  if (same !== undefined) return { state: 'updating', step: commit(relabelled(same.member, target)) }
  if (all.some(isDown)) return { state: 'updating' }
  // Running VMs are updated first, because only a running VM can reveal a fault of the fleet's revision.
  const behind = counted.filter(isBehind)
  const next = behind.find(isToRun) ?? behind[0]
  const work = next === undefined ? creating(scene, target) : updating(scene, target, next)
  if (work !== undefined) return work
  if (counted.some(({ member }) => member.phase === 'stuck')) return { state: 'stuck', why }
  if (counted.some(isOnTrial)) return { state: 'baking' }
  const outside = findOutsider(scene, target)
  const note = outside && whyOutside(scene, target, outside)
  if (counted.length === 0) return { state: 'left', ...note }
  const proven = counted.filter(({ member }) => member.phase === 'done').map(({ member }) => member)
  if (proven.length === 0) return { state: 'stopped', ...note }
  const returnable = proven.find(({ before }) => before !== undefined)
  const unseen = whyUnseen(scene, counted)
  return { state: 'current', ...(unseen ?? note), step: returnable && commit(settled(returnable, 'done')) }
}

/** Returns a note for the report if no VM of the site has shown that a candidate revision boots. */
function whyUnseen({ fleet }: Scene, counted: readonly Placed[]): Note | undefined {
  const done = counted.filter(({ member }) => member.phase === 'done')
  if (fleet.head.target?.isProven || done.some(({ member }) => member.sign !== 'unseen')) return undefined
  return { code: 'boot-unseen', why: `${done[0]?.vm.name} gives no sign of life, and gave none before` }
}

/** Finds an adoptable VM that has the name of a deleted VM of the fleet, such as a VM that was restored from its backup. */
function findOutsider({ fleet, site }: Scene, target: Target): SiteVm | undefined {
  const names = fleet.members
    .filter(({ index, phase, vm }) => index < target.count.max && phase !== 'released' && !site.vms[vm])
    .map(({ index }) => nameOf(fleet.name, index))
  return Object.values(site.vms).find((vm) => names.includes(vm.name) && canAdopt(site, target, vm))
}

const canAdopt = (site: SiteState, target: Target, vm: SiteVm): boolean =>
  !vm.deleting && specOf(vm).project === target.spec.project && !fleetOfVm(site, vm.id)

function whyOutside({ facts, fleet, site }: Scene, target: Target, vm: SiteVm): Note {
  const why = `the site has its own VM ${vm.name}: rename it`
  const adopt = `godwit fleet adopt ${fleet.name} --site ${facts.siteName}`
  return canAdopt(site, target, vm) ? { code: 'outside-fleet', why: `${why}, or use \`${adopt}\`` } : { why }
}

function updating(scene: Scene, target: Target, placed: Placed): Progress {
  const { facts } = scene
  const { member, vm } = placed
  if (!facts.hasImages(vm.host)) return { state: 'fetching', step: { kind: 'fetch', host: vm.host } }
  const wait = waiting(scene, isToRun(placed) && member.phase !== 'stuck' ? target : undefined)
  if (wait !== undefined) return wait
  if (vm.move !== undefined) return { state: 'waiting', why: `${vm.name} is being moved` }
  const point = facts.pointOf(vm)
  const entry = updated(placed, target, facts.newId(), point ?? { disks: [], hasSign: false }, (name) =>
    recordNamed(scene.site, name),
  )
  if (!entry.ok) return { state: 'blocked', why: describeFailure(entry.failure) }
  if (point !== undefined) return { state: 'updating', step: commit(entry.value) }
  return { state: 'updating', step: { kind: 'point', vm, spec: entry.value.change.spec ?? vm.spec } }
}

/**
 * Returns the next step in creating a missing VM. The fleet's record of the VM is committed before the VM itself, so
 * that a new leader does not create a second VM.
 */
function creating(scene: Scene, target: Target): Progress | undefined {
  const { facts, fleet, site } = scene
  for (let index = 0; index < target.count.max; index++) {
    const member = fleet.members.find((each) => each.index === index)
    if (member && (member.phase !== 'creating' || site.vms[member.vm] || deletedUnder(site, member.vm)))
      continue
    const name = nameOf(fleet.name, index)
    const own = Object.values(site.vms).find((vm) => vm.name === name)
    if (own !== undefined) return { state: 'blocked', ...whyOutside(scene, target, own) }
    if (!facts.hasImages(undefined)) return { state: 'fetching', step: { kind: 'fetch', host: undefined } }
    const step: Step =
      member?.has.revision === target.revision && member.has.digest === target.digest
        ? { kind: 'create', member }
        : commit({
            member: newMember(target, index, `${facts.site}-${facts.newId()}`, index >= fleet.head.count),
          })
    return waiting(scene, undefined) ?? { state: 'updating', step }
  }
  return undefined
}

/**
 * Returns the next step in stopping the VMs of a site that was removed from the fleet (pruned). A VM with local changes
 * is released to the site instead.
 */
function pruning(scene: Scene, last: Target | undefined): Progress {
  const { all, facts, fleet, site } = scene
  const own = fleet.members.flatMap(({ phase, vm }) =>
    phase === 'released' ? (site.vms[vm]?.name ?? []) : [],
  )
  if (fleet.head.count === 0)
    return all.every(({ member, vm }) => member.isSpare && facts.lingerMs(vm) === undefined)
      ? {
          state: 'pruned',
          ...(own.length > 0 && { why: `released to the site, and not stopped: ${own.join(', ')}` }),
        }
      : { state: 'updating' }
  const changed = all.find((each) => changesOf(each).length > 0)
  const entry: Entry = changed ? settled(changed.member, 'released') : { head: { ...fleet.head, count: 0 } }
  if (all.some(isDown)) return { state: 'updating' }
  return waiting(scene, last) ?? { state: 'updating', step: commit(entry) }
}

function waiting({ facts, fleet }: Scene, hours: Pick<Target, 'window'> | undefined): Progress | undefined {
  if (facts.isOutdated || (hours?.window && !isActive(hours.window, facts.time())))
    return { state: 'waiting' }
  if (fleet.head.target?.isProven === true) return undefined
  if (facts.isPaused) return { state: 'waiting', why: 'its rollout does not go on' }
  return facts.isConfirmed ? undefined : { state: 'waiting', step: { kind: 'confirm' } }
}
