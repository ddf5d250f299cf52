/** Changes the spec of a VM that stays on its host. */
import { POINTS, RENAMED_DEPENDENCIES } from '../../../protocols/features.ts'
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import type { Abilities } from '../../../protocols/telemetry/messages.ts'
import { type Done, failed, must, ok } from '../../../protocols/outcome.ts'
import { until } from '../../base/tasks.ts'
import { missingDependency, renamedInDependents } from '../../state/dependencies.ts'
import type { SiteCommand } from '../../state/site-machine.ts'
import type { SiteVm } from '../../state/site.ts'
import { changedKeys, changeSpec } from '../../vm/changed-spec.ts'
import { hostsOf, logsOf, requestOf } from '../../placement/hosts.ts'
import { whyNotStay } from '../../placement/place.ts'
import { namedSpecOf, specOf, writeSpec } from '../../vm/stored-spec.ts'
import { basedOn } from '../../state/basis.ts'
import { whyMisread } from '../../vm/protection.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { atSite, refuse } from '../../toolkit/old/forwarding.ts'
import { learnAbilitiesCb } from '../placement/host-abilities.ts'
import { nameOfPeer, namingPeers } from '../../toolkit/lookup.ts'
import { committedAtLeader } from '../../toolkit/old/lost-answers.ts'
import type { CallOfCb } from '../../rpc/operations.ts'
import { isHostLost, showVm } from './list.ts'
import { siteRule } from '../points/host/points.ts'
import { whyNoReplicas } from '../../state/replica-targets.ts'
import { levelOfSpec } from '../../vm/spec-levels.ts'
import type { DiskState } from '../../../protocols/disk-state.ts'
import { answering } from '../../rpc/call.ts'
import { overQuota } from '../../state/quotas.ts'
import { changeDisks, type DiskFacts } from '../../vm/changed-disks.ts'
import { digestOf } from '../../vm/spec-digest.ts'
import type { VmSpec } from '../../vm/spec.ts'
import { whyNotAutomatic } from './automatic-failover.ts'
import { freeVolumeIn, imageNamed, originsIn } from './creation.ts'
import { shownSpec } from './show.ts'
import { checkNewRules } from '../placement/rule-checks.ts'
import { completeAddressesCb, whyNoAddresses } from '../networks/addresses.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { whyLocked } from '../fleets/rules/orders.ts'
import type { Ticket } from '../../state/queue.ts'
import { withDevicesOf } from '../../vm/hardware.ts'
import { withMarks } from '../../vm/mountable.ts'
import { whyNotHeld } from '../../state/volumes.ts'
import { keepingKernel, withKernel } from '../../vm/kernel-disc.ts'
import { specWarnings } from './spec-warnings.ts'
import { waitingFor } from '../../toolkit/old/bridge.ts'

/** VMs whose new spec is not committed yet. A second change would start from the old spec, and undo the first. */
const changing = new WeakMap<Context['config'], Set<VmId>>()

export const VM_CHANGES = {
  'vm.set'(context, call) {
    const hasDisks = Object.hasOwn(call.params.changes, 'disks')
    atSite(context, call, (vm) => {
      const { id } = vm
      // Here too, because the leader may be the older peer.
      const off = hasDisks || call.params.ifPluggable ? context.agreement.site.lacks(POINTS) : undefined
      if (off !== undefined) return call.done(failed(off))
      const done = onceApplied(context, vm, call)
      committedAtLeader(context, { ...call, done, params: { ...call.params, name: id } }, () =>
        changeAtLeader(context, id, call),
      )
    })
  },

  'vm.disks'({ ports, vms }, { params: { name, spec }, done }) {
    const isSettled = vms.grantOf(name)?.spec === spec && vms.isAsGranted(name)
    const disks = isSettled ? ports.drivers.disks.stateOf(name) : undefined
    done(ok({ ...(disks && { disks }) }))
  },
} satisfies HandlersCb

type Change = CallOfCb<'vm.set'> & { readonly queued?: Ticket }

export function changeAtLeader(context: Context, id: VmId, call: Change): void {
  const hasDisks = Object.hasOwn(call.params.changes, 'disks')
  learnAbilitiesCb(context, (abilities) =>
    learnDisks(context, hasDisks ? context.agreement.site.state.vms[id] : undefined, (disks) =>
      answering(call.done, () => ifPluggable(context, id, { abilities, disks }, call)),
    ),
  )
}

/** A follower hears of a commit with the leader's next message. One that takes longer has lost its leader. */
const APPLY_MS = 1_000

/** Passes the leader's answer on once this peer has the new spec: the next command reads it here, and may build a change on it. */
function onceApplied(
  { agreement, ports }: Context,
  { id, spec }: SiteVm,
  { done, params }: CallOfCb<'vm.set'>,
): CallOfCb<'vm.set'>['done'] {
  return (outcome) => {
    if (!outcome.ok || params.dryRun) return done(outcome)
    if (outcome.value.atOnce.length + outcome.value.atNextStart.length === 0) return done(outcome)
    const isApplied = (): true | undefined => agreement.site.state.vms[id]?.spec !== spec || undefined
    until(ports.clock, APPLY_MS, isApplied, () => done(outcome))
  }
}

/** What hosts have answered. `disks` holds for the spec that it names. */
type Learnt = {
  readonly abilities: ReadonlyMap<PeerId, Abilities | undefined>
  readonly disks: { readonly spec: string; readonly state: DiskState | undefined } | undefined
}

/** An operator waits for it. Without the answer a new disk gets a slot that was never used. */
const DISKS_MS = 2_000

function learnDisks({ rpc }: Context, vm: SiteVm | undefined, done: (disks: Learnt['disks']) => void): void {
  if (vm === undefined) return done(undefined)
  const { host, id: name, spec } = vm
  rpc.call(
    host,
    'vm.disks',
    { name, spec },
    (told) => done({ spec, state: told.ok ? told.value.disks : undefined }),
    {
      timeoutMs: DISKS_MS,
    },
  )
}

/** @throws GodwitError when the changes are refused. */
function nextSpec(
  context: Context,
  vm: SiteVm,
  { disks }: Learnt,
  params: CallOfCb<'vm.set'>['params'],
): VmSpec {
  const [{ images }, volume] = [context.agreement.site.state, freeVolumeIn(context)]
  const [before, shown] = [namedSpecOf(vm), shownSpec(images, vm)]
  if (params.ifDigest !== undefined && params.ifDigest !== digestOf(shown))
    refuse({
      code: 'USAGE',
      why: `the spec of ${vm.name} has changed since it was read, so nothing was changed`,
      next: `godwit vm show ${vm.name}`,
    })
  const written = withKernel(keepingKernel(before, must(changeSpec(before, params.changes))))
  const misread = whyMisread(
    written.protect,
    before.protect ?? siteRule(context.agreement.site.state.protect),
  )
  if (misread !== undefined) refuse({ code: 'USAGE', why: misread })
  const facts: DiskFacts = {
    shown,
    newestImage: params.newestImage,
    newestKernel: params.newestKernel,
    recorded: vm.disks,
    volume,
    present: disks?.spec === vm.spec ? disks.state : undefined,
    image(name) {
      const { image, bytes } = imageNamed(images, name)
      return { image, bytes }
    },
  }
  const changed = withDevicesOf(
    before,
    Object.hasOwn(params.changes, 'disks') || written.disks.length > before.disks.length
      ? changeDisks(before, written, facts)
      : written,
  )
  // Read again, which gives its keys the order of a stored one.
  const spec = specOf({ spec: writeSpec(must(withMarks(changed, { ...originsIn(images), before, volume }))) })
  if ((spec.machine ?? 1) === 1 && spec.disks.some(({ slot }) => slot !== undefined))
    refuse({
      code: 'USAGE',
      why: 'with machine layout 1 disks are neither added nor removed: that would move the network cards of the guest',
      next: `godwit vm set ${vm.name} --machine latest`,
    })
  return spec
}

/** Asks the VM's host first, if the change is to count now. */
function ifPluggable(context: Context, id: VmId, learnt: Learnt, call: Change): void {
  const { done, params } = call
  const vm = context.agreement.site.state.vms[id]
  if (vm === undefined || params.ifPluggable !== true) return change(context, id, learnt, call)
  const spec = nextSpec(context, vm, learnt, params)
  const keys = changedKeys(specOf(vm), spec).atNextStart
  if (keys.length === 0) return change(context, id, learnt, call)
  context.rpc.call(vm.host, 'vm.pluggable', { name: id, spec: writeSpec(spec), keys }, (told) =>
    told.ok ? answering(done, () => change(context, id, learnt, call)) : done(told),
  )
}

function change(context: Context, id: VmId, learnt: Learnt, call: Change): void {
  const { params, done } = call
  const { agreement } = context
  const vm = agreement.site.state.vms[id]
  if (vm === undefined) return done(failed({ code: 'NOT_FOUND', what: 'vm', name: id }))
  const before = namedSpecOf(vm)
  const spec = nextSpec(context, vm, learnt, params)
  const text = writeSpec(spec)
  const off = whyLocked(agreement.site.state, vm, spec) ?? siteRefuses(context, vm, text)
  if (off !== undefined) return done(failed(off))
  const { atOnce, atNextStart } = changedKeys(before, spec)
  const { state } = showVm(context, vm)
  const waits = isHostLost(context, vm.host) && namingPeers(context, { waitsFor: vm.host })
  const hasNewRules =
    spec.placement !== undefined && (atOnce.includes('placement') || atOnce.includes('labels'))
  const next = { ...vm, name: spec.name, spec: text }
  const warnings = [
    ...(hasNewRules ? must(checkNewRules(context, next)) : []),
    ...specWarnings(context, next),
  ]
  const answer = ok({
    id,
    name: spec.name,
    state,
    atOnce,
    atNextStart,
    ...waits,
    ...(warnings.length > 0 && { warnings }),
  })
  if (atOnce.length + atNextStart.length === 0) return done(answer)
  const unfit = hostRefuses(context, vm, text, learnt.abilities)
  if (unfit !== undefined) return done(failed(unfit))
  const missing = missingDependency(agreement.site.state, { spec: text }, vm)
  if (missing !== undefined) return done(failed({ code: 'NOT_FOUND', what: 'vm', name: missing }))
  const isRenamed = spec.name !== vm.name
  const dependents = isRenamed ? renamedInDependents(agreement.site.state, vm, spec.name) : ok([])
  if (!dependents.ok) return done(dependents)
  if (params.dryRun) return done(whyNoAddresses(context, { ...vm, spec: text }) ?? answer)
  // A site with an older peer refuses the field, and renames only a VM that none depends on.
  const isAsked = dependents.value.length > 0 || (isRenamed && agreement.site.level >= RENAMED_DEPENDENCIES)
  const command = {
    kind: 'vm-spec',
    vm: id,
    name: spec.name,
    spec: text,
    ...(isAsked && { dependents: true }),
    ...(call.queued ? { queued: call.queued } : basedOn(agreement.site, vm.spec)),
  } as const
  const read = vm.spec
  proposeSpecCb(context, vm, command, command, (outcome) => {
    // A VM that it depends on was renamed meanwhile, or another leader has changed the spec.
    const isOutdated =
      !outcome.ok &&
      ['NOT_FOUND', 'STALE'].includes(outcome.failure.code) &&
      agreement.site.state.vms[id]?.spec !== read
    if (isOutdated) answering(done, () => change(context, id, learnt, call))
    else done(outcome.ok ? answer : outcome)
  })
}

export function siteRefuses(
  { agreement: { mesh, site }, config }: Context,
  vm: SiteVm,
  text: string,
): Failure | undefined {
  const [before, spec] = [specOf(vm), specOf({ spec: text })]
  const place = { site: config.identity.site, host: vm.host, hosts: site.state.hosts }
  return (
    site.lacks(levelOfSpec(spec)) ??
    whyNotHeld(site.state, vm.id, { spec: text }) ??
    overQuota(site.state, { ...vm, spec: text }, site.level) ??
    whyNoReplicas(mesh.state, place, spec.protect, before.protect) ??
    whyNotAutomatic(site.state, spec, before)
  )
}

/** @param told What hosts have answered. Without it, a host that has not published what it can run is not refused for that. */
export function hostRefuses(
  context: Context,
  vm: SiteVm,
  text: string,
  told?: Learnt['abilities'],
): Failure | undefined {
  const spec = specOf({ spec: text })
  const host = hostsOf(logsOf(context.agreement), vm.id).find((each) => each.id === vm.host)
  const abilities = context.observation.sample(vm.host)?.sample.abilities ?? told?.get(vm.host)
  // What the host can run matters only for other hardware.
  const published = (abilities ?? told) &&
    changedKeys(specOf(vm), spec).atNextStart.length > 0 && { published: { abilities } }
  const why = host && whyNotStay(requestOf({ ...vm, name: spec.name, spec: text }), { ...host, ...published })
  return why === undefined
    ? undefined
    : { code: 'NO_HOST', vm: vm.name, reasons: [{ host: nameOfPeer(context, vm.host), why }] }
}

/** Proposes a command that gives the VM the spec `next`, after the addresses and ties that it needs. */
export function proposeSpecCb(
  context: Context,
  { addresses, id, name }: SiteVm,
  next: Pick<SiteVm, 'name' | 'spec'>,
  command: SiteCommand,
  done: Done<unknown>,
): void {
  const { agreement, moves } = context
  const vms = changing.get(context.config) ?? new Set()
  changing.set(context.config, vms)
  if (vms.has(id)) return done(failed({ code: 'BUSY', vm: name, by: 'another vm set' }))
  vms.add(id)
  const end = context.bugs.ensure((outcome) => {
    vms.delete(id)
    done(outcome)
  })
  const commit = (committed: Done<unknown>): void =>
    completeAddressesCb(context, { id, addresses, spec: next.spec }, (issued) =>
      issued.ok ? agreement.proposeSite(command, committed) : committed(issued),
    )
  moves.siteTies.join({ ...next, id }, commit, end)
}

export const proposeSpec = waitingFor(proposeSpecCb)
