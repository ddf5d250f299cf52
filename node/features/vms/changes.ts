/** Changes the spec of a VM that stays on its host. */
import { isDeepStrictEqual } from 'node:util'
import type { DiskState } from '../../../protocols/disk-state.ts'
import type { Failure } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { must, refuse, refuseIf } from '../../../protocols/outcome.ts'
import { attempt, poll, type Routine, sleep } from '../../base/routine.ts'
import { hostsOf, logsOf, requestOf } from '../../placement/hosts.ts'
import { siteAfter, supposedOn } from '../placement/earlier-steps.ts'
import { whyNotStay } from '../../placement/place.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import { basedOn } from '../../state/basis.ts'
import { noRoom } from '../../state/capacity.ts'
import { missingDependency, renamedInDependents } from '../../state/dependencies.ts'
import type { Ticket } from '../../state/queue.ts'
import { overQuota } from '../../state/access/quotas.ts'
import { whyNoReplicas } from '../../state/replica-targets.ts'
import { busy, nameTaken } from '../../state/site-commands/checks.ts'
import type { SiteCommand } from '../../state/site-machine.ts'
import type { SiteVm } from '../../state/site.ts'
import { whyNotHeld } from '../../state/volumes.ts'
import { ask, askHere } from '../../toolkit/ask.ts'
import { memory } from '../../toolkit/feature.ts'
import { answerOf, atSite, committedAtLeader, withParams } from '../../toolkit/forwarding.ts'
import { proposeSite } from '../../toolkit/logs.ts'
import { findPeer, isHostLost, nameOfPeer, namingPeers } from '../../toolkit/lookup.ts'
import { changeDisks, type DiskFacts } from '../../vm/changed-disks.ts'
import { changedKeys, changeSpec } from '../../vm/spec/changed-spec.ts'
import { withDevicesOf } from '../../vm/hardware.ts'
import { keepingKernel, withKernel } from '../../vm/kernel-disc.ts'
import { withDistinctMacs } from '../../vm/mac.ts'
import { withMarks } from '../../vm/mountable.ts'
import { poolIn } from '../../vm/pools.ts'
import { whyMisread } from '../../vm/protection/protection.ts'
import { ruleForReplicas, ruleInForce, saysWhatItInherits } from '../../vm/protection/rule-kinds.ts'
import { CONFLICT_ATTEMPTS, CONFLICT_PAUSE_MS, isConflict } from '../../vm/spec/spec-conflicts.ts'
import { digestOf } from '../../vm/spec/spec-digest.ts'
import { notingRename } from '../../vm/spec/applied-spec.ts'
import { levelOfSpec } from '../../vm/spec/spec-levels.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { namedSpecOf, specOf, writeSpec } from '../../vm/spec/stored-spec.ts'
import { completeAddresses, fixedAddressesOf, whyNoAddresses } from '../networks/addresses.ts'
import { learnAbilities, type AbilitiesByHost } from '../placement/host-abilities.ts'
import { checkNewRules } from '../placement/rule-checks.ts'
import { whyNoOtherSite, whyNotAutomatic } from './automatic-failover.ts'
import { freeVolumeIn, imageNamed, originsIn, standIns } from './creation.ts'
import { askForPoolRoom, checkPoolRoom } from './pool-room.ts'
import { showVm } from './list.ts'
import { shownSpec } from './show.ts'
import { portWarnings, specWarnings } from './spec-warnings.ts'
import { awaitsFleet, whyLocked } from './fleet-locks.ts'
import { changesOfRule, whyNotInherited } from './own-rule.ts'
import { siteRule } from '../../vm/protection/site-rule.ts'
import type { Context, Handlers } from './context.ts'
import { reasonOf } from '../../base/reasons.ts'
import { withPins } from '../../placement/host-offers.ts'

/**
 * The VMs whose new spec is not committed yet. A second change is refused meanwhile, because it would start from the
 * old spec and undo the first change.
 */
const changingOf = memory(() => new Set<VmId>())

/**
 * The time that a follower waits to apply a committed change. It learns of the commit with the leader's next message,
 * so a longer wait means that it has lost its leader.
 */
const APPLY_MS = 1_000
/**
 * The timeout for the host's report of the VM's disks, while an operator waits. Without the report, a new disk gets a
 * slot that was never used.
 */
const DISKS_MS = 2_000

/** The longest wait for a fleet to look at the new disks of its VM, which takes the site's leader about a second. */
const FLEET_MS = 3_000
/** The time in which the leader learns that a guest on another host has ended. */
const REPORT_MS = 2_000

type Change = Params<'vm.set'>
type Changed = Answer<'vm.set'>

/** The facts that hosts have reported for a change. `disks.state` is valid only for the spec in `disks.spec`. */
type Learnt = {
  readonly abilities: AbilitiesByHost
  readonly disks: { readonly spec: string; readonly state: DiskState | undefined } | undefined
}

export const VM_CHANGES = {
  *'vm.set'(context, call) {
    const { agreement } = context
    const { params } = call
    const { id, spec } = yield* atSite(context, call)
    const byId = withParams(call, { name: id })
    const forwarded = yield* answerOf<Changed | void>(committedAtLeader(context, byId))
    if (forwarded === undefined) return yield* changeAtLeader(context, id, params)
    // This peer waits until it has applied the change, because the next command reads the spec here and may build
    // another change on it.
    if (!params.dryRun && hasChanges(forwarded))
      yield* poll(APPLY_MS, () => agreement.site.state.vms[id]?.spec !== spec)
    return forwarded
  },

  /** Changes a VM's protection rule. */
  *'vm.protect'(context, call) {
    const { id: name } = yield* atSite(context, call)
    const via = call.params.addBackup?.via
    if (via !== undefined) must(findPeer(context, via))
    if (call.params.inherit !== undefined) refuseIf(whyNotInherited(context))
    for (let attempts = 1; ; attempts++) {
      const shown = yield* askHere(context, 'vm.show', { name })
      const changes = changesOfRule(context, shown, call.params)
      const order = { name, changes, ifDigest: digestOf(shown.spec), dryRun: call.params.dryRun === true }
      const outcome = yield* attempt(askHere(context, 'vm.set', order))
      if (outcome.ok) {
        const spec = writeSpec(must(changeSpec(shown.spec, changes)))
        return { vm: outcome.value.name, ...context.points.ruleOf({ id: name, spec }) }
      }
      const { failure } = outcome
      if (attempts === CONFLICT_ATTEMPTS || !isConflict(failure.code, reasonOf(failure).cause))
        refuse(failure)
      yield* sleep(CONFLICT_PAUSE_MS)
    }
  },

  *'vm.pool-room'(context, { params: { name, pool } }) {
    const vm = context.agreement.site.state.vms[name]
    if (vm !== undefined) yield* checkPoolRoom(context, vm, pool)
    return {}
  },

  'vm.disks'({ ports, vms }, { params: { name, spec } }) {
    const isSettled = vms.grantOf(name)?.spec === spec && vms.isAsGranted(name)
    const disks = isSettled ? ports.drivers.disks.stateOf(name) : undefined
    return { ...(disks && { disks }) }
  },
} satisfies Handlers

const hasChanges = ({ atOnce, atNextStart }: Changed): boolean => atOnce.length + atNextStart.length > 0

export function* changeAtLeader(
  context: Context,
  id: VmId,
  params: Change,
  queued?: Ticket,
): Routine<Changed> {
  const { agreement } = context
  const current = (): SiteVm =>
    agreement.site.state.vms[id] ?? refuse({ code: 'NOT_FOUND', what: 'vm', name: id })
  // After a failover, a fleet first puts the site's earlier changes back. Until then a new value may look as if it were set.
  yield* poll(FLEET_MS, () => !awaitsFleet(agreement.site.state, id))
  // `vm stop` ends at the VM's host, whose report may reach this leader a moment after the next command.
  if (typeof params.changes['barred'] === 'string')
    yield* poll(REPORT_MS, () => showVm(context, current()).state !== 'stopping')
  const abilities = yield* learnAbilities(context, Object.hasOwn(params.changes, 'nics'))
  const disks = Object.hasOwn(params.changes, 'disks') ? yield* learnDisks(context, current()) : undefined
  const learnt = { abilities, disks }
  if (Object.hasOwn(params.changes, 'pool'))
    yield* askForPoolRoom(
      context,
      current(),
      poolIn({ spec: writeSpec(nextSpec(context, current(), learnt, params)) }),
    )
  if (params.ifPluggable === true) yield* checkPluggable(context, current(), learnt, params)
  for (;;) {
    const vm = current()
    const read = vm.spec
    const { answer, command } = planChange(context, vm, learnt, params)
    if (params.dryRun && Object.hasOwn(params.changes, 'protect')) {
      const spec = writeSpec(nextSpec(context, vm, learnt, params))
      return { ...answer, protect: context.points.ruleOf({ id, spec }) }
    }
    if (command === undefined) return answer
    const condition = queued ? { queued } : basedOn(agreement.site, read)
    const outcome = yield* attempt(proposeSpec(context, vm, command, { ...command, ...condition }))
    if (outcome.ok) return answer
    // The change is planned again if the spec has changed meanwhile, either through another leader or because a
    // dependency of the VM was renamed.
    const isOutdated =
      ['NOT_FOUND', 'STALE'].includes(outcome.failure.code) && agreement.site.state.vms[id]?.spec !== read
    if (!isOutdated) refuse(outcome.failure)
  }
}

function* learnDisks(context: Context, { host, id: name, spec }: SiteVm): Routine<Learnt['disks']> {
  const answer = yield* attempt(ask(context, host, 'vm.disks', { name, spec }, { timeoutMs: DISKS_MS }))
  return { spec, state: answer.ok ? answer.value.disks : undefined }
}

/** Fails unless the VM's host can hot-plug the change into the running guest. */
function* checkPluggable(context: Context, vm: SiteVm, learnt: Learnt, params: Change): Routine {
  const spec = nextSpec(context, vm, learnt, params)
  // A key that the spec has already may still wait for the guest's next start, and the command plugs it in too.
  const named = Object.keys(params.changes).map((key) => (key === 'memory' ? 'memoryMiB' : key))
  const keys = [...new Set([...changedKeys(specOf(vm), spec).atNextStart, ...named])]
  yield* ask(context, vm.host, 'vm.pluggable', { name: vm.id, spec: writeSpec(spec), keys })
}

/**
 * Returns the VM's spec after the requested changes.
 * @throws GodwitError when the changes are refused.
 */
function nextSpec(context: Context, vm: SiteVm, { abilities, disks }: Learnt, params: Change): VmSpec {
  const { images } = context.agreement.site.state
  const volume = freeVolumeIn(context)
  const before = namedSpecOf(vm)
  const shown = shownSpec(images, vm)
  if (params.ifDigest !== undefined && params.ifDigest !== digestOf(shown))
    refuse({
      code: 'USAGE',
      why: `the spec of ${vm.name} has changed since it was read, so nothing was changed`,
      cause: { code: 'spec-outdated' },
      next: `godwit vm show ${vm.name}`,
    })
  const patched = must(changeSpec(before, params.changes))
  const nics = Object.hasOwn(params.changes, 'nics') ? withDistinctMacs(vm.id, patched.nics) : patched.nics
  const has = abilities.get(vm.host) ?? context.observation.sample(vm.host)?.sample.abilities
  const pinned = withPins({ ...patched, nics, pinnedBy: before.pinnedBy }, [has])
  const written = withKernel(keepingKernel(before, pinned))
  const misread = whyMisread(
    written.protect,
    ruleInForce(before.protect, siteRule(context.agreement.site.state.protect)),
  )
  if (misread !== undefined) refuse({ code: 'USAGE', why: misread })
  const awaited = standIns(params, written)
  const facts: DiskFacts = {
    shown,
    newestImage: params.newestImage,
    sidecar: params.sidecar,
    newestKernel: params.newestKernel,
    recorded: vm.disks,
    volume,
    present: disks?.spec === vm.spec ? disks.state : undefined,
    image(name) {
      const { image, bytes } = imageNamed(images, name, awaited)
      return { image, bytes }
    },
  }
  const changed = withDevicesOf(
    before,
    Object.hasOwn(params.changes, 'disks') || written.disks.length > before.disks.length
      ? changeDisks(before, written, facts)
      : written,
  )
  // The spec is serialized and parsed again, which puts its keys in the order of a stored spec.
  const spec = specOf({
    spec: writeSpec(must(withMarks(changed, { ...originsIn(images, awaited), before, volume }))),
  })
  if ((spec.machine ?? 1) === 1 && spec.disks.some(({ slot }) => slot !== undefined))
    refuse({
      code: 'USAGE',
      why: 'with machine layout 1 disks are neither added nor removed: that would move the NICs of the guest',
      next: `godwit vm set ${vm.name} --machine latest`,
    })
  return spec
}

/**
 * Validates a change, and returns its answer and its log command. A dry run and a change without effect have no
 * command.
 * @throws GodwitError when the change is refused.
 */
function planChange(context: Context, vm: SiteVm, learnt: Learnt, params: Change) {
  const { agreement } = context
  const { id } = vm
  const before = namedSpecOf(vm)
  const spec = nextSpec(context, vm, learnt, params)
  const text = writeSpec(notingRename(id, before, spec))
  const earlier = params.dryRun ? params.earlier : undefined
  const site = siteAfter(agreement.site.state, earlier)
  refuseIf(whyLocked(agreement.site.state, vm, spec) ?? siteRefuses(context, vm, text, site))
  const { atOnce, atNextStart } = changedKeys(before, spec)
  const { state, wanted } = showVm(context, vm)
  // A VM that is barred already cannot run, also while its disks are being written.
  const isNewBar = spec.barred !== undefined && before.barred === undefined
  if (isNewBar && (state !== 'stopped' || wanted !== 'stopped'))
    refuse({
      code: 'ILLEGAL_STATE',
      vm: vm.name,
      state: state === 'stopped' ? 'to run' : state,
      wanted: 'barred',
    })
  const waits = isHostLost(context, vm.host) && namingPeers(context, { waitsFor: vm.host })
  const hasNewRules =
    spec.placement !== undefined && (atOnce.includes('placement') || atOnce.includes('labels'))
  const next = { ...vm, name: spec.name, spec: text }
  const warnings = [
    ...(hasNewRules ? checkNewRules(context, next) : []),
    ...specWarnings(context, next),
    ...portWarnings(context, vm, text),
  ]
  const answer = {
    id,
    name: spec.name,
    site: context.config.identity.siteName,
    state,
    atOnce,
    atNextStart,
    ...waits,
    ...(warnings.length > 0 && { warnings }),
  }
  if (!hasChanges(answer)) return { answer }
  refuseIf(hostRefuses(context, vm, text, learnt.abilities, site))
  const missing = missingDependency(agreement.site.state, { spec: text }, vm)
  if (missing !== undefined) refuse({ code: 'NOT_FOUND', what: 'vm', name: missing })
  const isRenamed = spec.name !== vm.name
  if (isRenamed) must(renamedInDependents(agreement.site.state, vm, spec.name))
  const command = {
    kind: 'vm-spec',
    vm: id,
    name: spec.name,
    spec: text,
    ...(isRenamed && { dependents: true }),
  } as const
  if (!params.dryRun) return { answer, command }
  refuseIf(whyNoAddresses(context, { ...vm, spec: text }))
  // The log's remaining checks are called directly. A rehearsal would parse every spec of a large site again.
  if (vm.move !== undefined) must(busy(vm))
  refuseIf(nameTaken(agreement.site.state, id, spec.name))
  const { [id]: _, ...vms } = site.vms
  // `apply`, which alone writes `applied`, first plans each document on its own, and another one may free the room.
  const isPlanned = earlier === undefined && atOnce.includes('applied')
  if (!isPlanned && Object.hasOwn(site.hosts, vm.host))
    refuseIf(noRoom({ ...site, vms }, vm.host, next, agreement.site.level))
  return { answer: { ...answer, ...(earlier && supposedOn(vm.host, next)) } }
}

/** @param supposed The state in which the quota is counted. */
export function siteRefuses(
  context: Context,
  vm: SiteVm,
  text: string,
  supposed = context.agreement.site.state,
): Failure | undefined {
  const { agreement, config } = context
  const { mesh, site } = agreement
  const before = specOf(vm)
  const spec = specOf({ spec: text })
  const place = { site: config.identity.site, host: vm.host, hosts: site.state.hosts }
  return (
    site.lacks(levelOfSpec(spec)) ??
    (saysWhatItInherits(spec.protect) ? whyNotInherited(context) : undefined) ??
    whyNotHeld(site.state, vm.id, { spec: text }) ??
    overQuota(supposed, { ...vm, spec: text }, site.level) ??
    whyNoReplicas(
      mesh.state,
      place,
      spec.protect,
      ruleForReplicas(before.protect) ?? mesh.state.formerHomes?.[vm.id]?.anchor?.rule,
    ) ??
    whyNotAutomatic(site.state, spec, before) ??
    whyNoOtherSite(context, vm.id, spec, before)
  )
}

/**
 * Returns a failure if the VM could not stay on its host with the spec `text`.
 * @param told The abilities that hosts have reported on request. Without this argument, a host that has not published
 * its abilities is not checked against them.
 */
export function hostRefuses(
  context: Context,
  vm: SiteVm,
  text: string,
  told?: Learnt['abilities'],
  site = context.agreement.site.state,
): Failure | undefined {
  const spec = specOf({ spec: text })
  const host = hostsOf({ ...logsOf(context.agreement), site }, vm.id).find((each) => each.id === vm.host)
  const abilities = told?.get(vm.host) ?? context.observation.sample(vm.host)?.sample.abilities
  // The host's abilities are checked only if the VM's hardware or its project changes.
  const isOther = changedKeys(specOf(vm), spec).atNextStart.length > 0 || specOf(vm).project !== spec.project
  const published = (abilities ?? told) && isOther && { published: { abilities } }
  const request = requestOf({ ...vm, name: spec.name, spec: text })
  const addedMemoryMiB = request.memoryMiB - requestOf(vm).memoryMiB
  const why = host && whyNotStay({ ...request, addedMemoryMiB }, { ...host, ...published })
  return why === undefined
    ? undefined
    : { code: 'NO_HOST', vm: vm.name, reasons: [{ host: nameOfPeer(context, vm.host), why }] }
}

/**
 * Proposes a command that gives the VM the spec `next`. The network addresses and the site-level `apart` and `together`
 * rules of that spec are committed first.
 */
export function* proposeSpec(
  context: Context,
  { addresses, id, name, spec }: SiteVm,
  next: Pick<SiteVm, 'name' | 'spec'>,
  command: SiteCommand,
): Routine<unknown> {
  function* commit(): Routine<unknown> {
    const before = fixedAddressesOf({ spec })
    const fixed = fixedAddressesOf(next).filter((each) => !before.some((old) => isDeepStrictEqual(old, each)))
    yield* completeAddresses(context, { id, addresses, spec: next.spec, fixed })
    return yield* proposeSite(context, command)
  }
  const changing = changingOf(context)
  if (changing.has(id)) refuse({ code: 'BUSY', vm: name, by: 'another vm set', cause: { code: 'spec-busy' } })
  changing.add(id)
  try {
    return yield* context.moves.siteTies.join({ ...next, id }, commit())
  } finally {
    changing.delete(id)
  }
}
