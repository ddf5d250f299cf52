/**
 * The single log entry by which a VM of the site gets other disks or another host. Its `step` says by what right, and
 * where the VM continues. Everything that depends on the disks is settled here, in the same way for every step:
 *
 *   version   a spec that was made from an earlier version of the VM's record is refused
 *   spec      the new spec describes the disks from which the VM continues
 *   volumes   a volume that these disks lack is lost, and keeps its name; a volume that they bring gets a free name
 *   renewal   a fleet's pending disk update ends with the spec for which it was made
 *   lease     a takeover in a recovered log doubts the lease under which another site may take the VM
 *   fleet     the VM's checks do not count until the site's leader has compared the disks with the revision
 *
 * Below level TRANSITIONS a step is an entry of its own. Existing logs have such entries, so the rows of the steps are
 * frozen.
 */
import { SITE_FAILOVER, STACKS, TRANSITIONS, WAYS_BACK } from '../../../protocols/features.ts'
import { diskRevision, type DiskRevision } from '../../../protocols/fleets.ts'
import { failed } from '../../../protocols/outcome.ts'
import { optional } from '../../../protocols/shape.ts'
import { basedOn, basis, whyOutdated } from '../basis.ts'
import { type CommandOf, commandShape, siteRow } from '../commands.ts'
import { fleetOfVm } from '../fleets/site-fleets.ts'
import { doubtLease } from '../site-leases.ts'
import type { SiteState, SiteVm } from '../site.ts'
import { changeRecord } from '../vm-changes.ts'
import { specText } from '../vm-spec.ts'
import { loseVolumes } from '../volumes.ts'
import { ARRIVALS } from './arrivals.ts'
import { hasEpoch } from './checks.ts'
import { MOVES } from './moves.ts'
import { PAIR_COMMANDS } from './failover.ts'
import { POINT_COMMANDS } from './points.ts'
import { bringingVolumes, withFreeVolumeNames } from './volumes.ts'
import { withdrawable } from './withdrawals.ts'

export const STEPS = {
  'vm-restore': withdrawable(bringingVolumes(POINT_COMMANDS['vm-restore'], 'point')),
  'vm-failover': withdrawable(bringingVolumes(POINT_COMMANDS['vm-failover'], 'point')),
  'pair-take': PAIR_COMMANDS['pair-take'],
  'vm-take': MOVES['vm-take'],
  'vm-left': MOVES['vm-left'],
  'vm-adopt': bringingVolumes(ARRIVALS['vm-adopt'], 'host'),
  'present-grant': bringingVolumes(ARRIVALS['present-grant'], 'host'),
}
type Step = CommandOf<typeof STEPS>

export const TRANSITION = {
  /**
   * A VM gets other disks or another host. `step` is a `vm-restore`, `vm-failover`, `pair-take`, `vm-take`, `vm-left`, `vm-adopt` or
   * `present-grant`, whose row says who may propose it and what a recovery does with it. `spec` and `revision` describe the disks.
   */
  'vm-transition': siteRow({
    step: commandShape<Step>(STEPS),
    basis,
    spec: optional(specText),
    revision: optional(diskRevision),
  })({
    level: TRANSITIONS,
    by: {
      role: 'itself',
      allows: ({ step }, proposal) => STEPS[step.kind].by.allows(step as never, proposal),
    },
    uncommitted: 'dropped',
    standsFor: ({ step }) => step,
    apply(state, { basis: read, revision, spec, step: { kind, ...step } }, at) {
      const before = structuredClone(state.vms[step.vm])
      const origin = 'origin' in step ? step.origin : undefined
      const isRepeated = origin !== undefined && origin.id === before?.origin?.id
      const outdated = before && !isRepeated && whyOutdated(before.name, read, versionOf(before))
      if (outdated) return failed(outdated)
      const outcome = STEPS[kind].apply(state, step as never, at)
      const vm = state.vms[step.vm]
      if (!outcome.ok || (vm && before && hasEpoch(vm, before.epoch))) return outcome
      if (vm === undefined) {
        if (before !== undefined && spec !== undefined) loseVolumes(state, before, { spec })
        return outcome
      }
      if (at.level >= WAYS_BACK && before !== undefined && before.host !== vm.host)
        vm.formerHost = before.host
      if (at.level >= SITE_FAILOVER && (kind === 'vm-failover' || kind === 'pair-take')) doubtLease(state, vm)
      if (spec !== undefined) {
        const named = withFreeVolumeNames(state, { vm: vm.id, spec, origin }, 'point')
        changeRecord(state, vm, { spec: named, renewal: undefined }, at)
      }
      // A takeover by a standby that was in sync loses no data, so it does not count as a restore.
      const isSynchronous = kind === 'pair-take' && !('force' in step && step.force)
      if (at.level >= STACKS && origin !== undefined && !isSynchronous)
        changeRecord(state, vm, { restoredBy: origin.id }, at)
      // Volumes are recorded as lost only if the disks come from a recovery point. Other disks are the VM's newest, so
      // a volume that they lack was released.
      if (before !== undefined && origin !== undefined) loseVolumes(state, before, vm)
      // The fleet's state is not adjusted to the new disks if the host presents the VM's fleet membership, because that
      // already says what the disks are.
      if ('membership' in step) return outcome
      settleTrial(state, kind, before, vm, revision)
      changeRecord(state, vm, { hasNewMembership: fleetOfVm(state, vm.id) !== undefined }, at)
      return outcome
    },
  }),
}

type Facts = {
  /** The VM's record from which the proposer has made the new spec. */
  readonly read?: SiteVm | undefined
  readonly spec?: string | undefined
  readonly revision?: DiskRevision | undefined
}

/**
 * Returns the command to propose for a step that gives a VM other disks or another host: a `vm-transition`, or the bare
 * step if the site's feature level is too low.
 */
export function transition(
  site: { readonly level: number },
  step: Step,
  { read, revision, spec }: Facts = {},
): Step | CommandOf<typeof TRANSITION> {
  if (site.level < TRANSITIONS) return step
  return {
    kind: 'vm-transition',
    step,
    ...(read && basedOn(site, versionOf(read))),
    ...(spec !== undefined && { spec }),
    ...(revision && { revision }),
  }
}

const versionOf = ({ epoch, renewal, spec }: SiteVm): unknown => [epoch, spec, renewal?.id ?? '']

/**
 * Notes in the VM's fleet that its disks or host have changed. The leader acts on that note
 * (node/features/fleets/rules/compare-disks.ts). Raising the fleet's version voids the leader's pending decisions
 * about the earlier disks.
 */
function settleTrial(
  state: SiteState,
  kind: Step['kind'],
  before: SiteVm | undefined,
  vm: SiteVm,
  revision: DiskRevision | undefined,
): void {
  const fleet = fleetOfVm(state, vm.id)
  const member = fleet?.members.find((each) => each.vm === vm.id)
  if (fleet === undefined || member === undefined) return
  fleet.version++
  // The new host repeats a disk update that the old host may already have applied. Its snapshot would then hold updated
  // disks, so a rollback must not use it.
  const isUnrenewed = revision !== undefined && revision.number !== member.has.revision
  if (member.before !== undefined && !isUnrenewed) member.before.renewal = ''
  if (kind === 'vm-take' || vm.renewal !== undefined) return
  const was = member.replaced === undefined ? before?.spec : member.replaced.was
  member.replaced = { isRestore: kind === 'vm-restore', ...(was && { was }), ...(revision && { revision }) }
}
