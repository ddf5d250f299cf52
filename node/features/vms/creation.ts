/** `vm create`: the leader of the site's group checks the spec, places the VM on a host, and commits both to the log. */
import { newUlid, type PeerId, type VmId } from '../../../protocols/ids.ts'
import { type Done, failed, must, ok } from '../../../protocols/outcome.ts'
import { whyMisread } from '../../vm/protection.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { placeVm } from '../placement/placement-quota.ts'
import { requestOf } from '../../placement/hosts.ts'
import type { SiteImage } from '../../state/site.ts'
import { withMachine } from '../../placement/new-machine.ts'
import type { Origin } from '../../../protocols/points.ts'
import type { Placement } from '../../placement/place.ts'
import { chooseCb, forgetChoice } from '../placement/choice.ts'
import { refusesRules } from '../placement/rule-checks.ts'
import { tiedAt } from '../../placement/groups.ts'
import { homeOf, isRemoved } from '../../state/mesh.ts'
import { whyNoReplicas } from '../../state/replica-targets.ts'
import { levelOfSpec } from '../../vm/spec-levels.ts'
import { termsForCb } from '../placement/terms.ts'
import type { NewSpec, VmSpec } from '../../vm/spec.ts'
import { specOf, unsupportedIn, writeSpec } from '../../vm/stored-spec.ts'
import { isWithheld, userDataIn, withoutUserData } from '../../vm/withheld-user-data.ts'
import { whyNotAutomatic } from './automatic-failover.ts'
import { refuse } from '../../toolkit/old/forwarding.ts'
import { latestLayout, learnHostsCb } from '../placement/host-abilities.ts'
import { reachableHosts, withFreePorts } from '../placement/reachable-hosts.ts'
import { twinId } from '../../vm/twins.ts'
import { findPeer, nameOfPeer, hostAsleep } from '../../toolkit/lookup.ts'
import { committedAtLeader } from '../../toolkit/old/lost-answers.ts'
import type { CallOfCb, Params } from '../../rpc/operations.ts'
import { BLANK } from '../../../storage/images/blank.ts'
import { withholds } from '../../reconcile/user-data-extraction.ts'
import type { Host } from '../../placement/filters.ts'
import { diskIn, slotCount, slotted, withoutDiskHistory } from '../../vm/disk-slots.ts'
import { siteRule } from '../points/host/points.ts'
import { overQuota } from '../../state/quotas.ts'
import { createAway, siteAsked } from './create-away.ts'
import { findSleeper } from '../placement/sleep-placement.ts'
import { withAddressesCb, whyNoAddresses } from '../networks/addresses.ts'
import { FLEETS } from '../../../protocols/features.ts'
import { splitSealed } from '../../vm/sealed-user-data.ts'
import type { Ticket } from '../../state/queue.ts'
import { attached, type VolumeFacts } from '../../vm/volume-disks.ts'
import { type Origins, withImageKeys, withMarks } from '../../vm/mountable.ts'
import { isTaken, recordNamed, refusal, whyNotHeld } from '../../state/volumes.ts'
import { kernelAdvice, withKernel } from '../../vm/kernel-disc.ts'
import { allVersions } from '../images/store/versions.ts'
import { nameTaken } from '../../state/site-commands/checks.ts'
import { specWarnings } from './spec-warnings.ts'
import { waitFor } from '../../base/routine.ts'

type Order = {
  /** Chosen beforehand, so that a second attempt makes no second VM. */
  readonly id?: VmId | undefined
  readonly spec: (hosts: readonly Host[]) => VmSpec
  readonly disks: readonly Pick<SiteImage, 'bytes' | 'dataBytes' | 'image'>[]
  readonly origin?: Origin
  /** The VM goes to another host only if it does not fit this one. */
  readonly preferred?: PeerId
  /** The VM goes to no other host. */
  readonly required?: PeerId
  /** Of a fork: the VM whose place it takes in groups by site. The mesh may have lost its majority with that VM's site. */
  readonly replaces?: VmId | undefined
  readonly twinOf?: VmId | undefined
  readonly start: boolean
  readonly dryRun?: boolean
  readonly queued?: Ticket | undefined
}

export const VM_CREATION = {
  'vm.create'(context, call) {
    const misread = whyMisread(call.params.spec.protect)
    if (misread !== undefined) return call.done(failed({ code: 'USAGE', why: misread }))
    const away = call.hops === 0 ? siteAsked(context, call.params) : undefined
    // At another site the name would mean a new volume.
    const isBound =
      away === 'auto' &&
      call.params.spec.disks.some(({ volume = '' }) => isTaken(context.agreement.site.state, volume))
    if (away !== undefined && !isBound) return createAway(context, away, call)
    // An older leader does not know the option.
    const { site: _, ...params } = call.params
    committedAtLeader(context, { ...call, params }, () => createNewCb(context, params, [], call.done))
  },

  'vm.create-here'(context, call) {
    committedAtLeader(context, call, () => {
      const own = Object.values(context.agreement.site.state.images)
      const foreign = call.params.images.filter(({ name }) => !own.some((each) => each.name === name))
      const downloads = foreign
        .filter(({ image }) => !own.some((each) => each.image === image))
        .map(({ dataBytes, name, site }) => ({ name, site, dataBytes }))
      createNewCb(context, call.params, foreign, (outcome) =>
        call.done(outcome.ok ? ok({ ...outcome.value, downloads }) : outcome),
      )
    })
  },

  'vm.create-from'(context, call) {
    const { disks, host, origin, replaces, spec, start, twinOf } = call.params
    committedAtLeader(context, call, () => {
      const [unknown] = unsupportedIn({ spec })
      if (unknown !== undefined) refuse({ code: 'UNSUPPORTED', what: `${unknown} in the spec of the point` })
      const images = disks.map((disk) => ({ ...disk, dataBytes: 0 }))
      create(
        context,
        { spec: () => specOf({ spec }), disks: images, origin, preferred: host, replaces, start, twinOf },
        call.done,
      )
    })
  },
} satisfies HandlersCb

/** @param foreign Images of other sites, by the names that the spec has for them. */
export function createNewCb(
  context: Context,
  { dryRun, extendsRule, host, queued, spec: written, start }: Params<'vm.create'> & Pick<Order, 'queued'>,
  foreign: readonly SiteImage[],
  done: CallOfCb<'vm.create'>['done'],
  id?: VmId,
): void {
  const { state } = context.agreement.site
  const rule = extendsRule && { protect: { ...siteRule(state.protect), ...written.protect } }
  const bare = withoutDiskHistory({ ...written, ...rule })
  const volume = freeVolumeIn(context)
  const image = (name: string): SiteImage =>
    foreign.find((each) => each.name === name) ?? imageNamed(state.images, name)
  const plain = { ...bare, disks: bare.disks.map((disk) => attached(disk, { image, volume })) }
  const origins = { ...originsIn(state.images, foreign), volume }
  const spec = must(withMarks(withKernel(withImageKeys(plain, origins)), origins))
  const required = host === undefined ? {} : { required: hostOfSite(context, host) }
  const disks = checkedDisks(context, spec, foreign)
  const place = { site: context.config.identity.site, hosts: state.hosts }
  const refused =
    (spec.disks.some((disk) => disk.volume) ? nameTaken(state, id ?? '', spec.name) : undefined) ??
    whyNotHeld(state, id ?? '', { spec: JSON.stringify(spec) }) ??
    whyNoReplicas(context.agreement.mesh.state, place, spec.protect) ??
    whyNotAutomatic(state, spec)
  if (refused !== undefined) refuse(refused)
  const complete = (hosts: readonly Host[]): VmSpec => withMachine(spec, hosts, latestLayout(context))
  const preferred = spec.disks.map((disk) => recordNamed(state, disk.volume ?? '')?.host).find(Boolean)
  create(
    context,
    { id, dryRun, queued, start, ...(preferred && { preferred }), ...required, spec: complete, disks },
    done,
  )
}

function create(context: Context, order: Order, done: CallOfCb<'vm.create'>['done']): void {
  const { agreement, config, ports } = context
  const { disks, origin, preferred, replaces, start } = order
  learnHostsCb(context, order.spec([]).placement, (abilities) => {
    const reachable = reachableHosts(context, abilities).filter(({ id }) => id === (order.required ?? id))
    const spec = order.spec(reachable)
    // An older host would give the guest the references in place of the values.
    const isSealed = splitSealed(userDataIn(spec) ?? '').envelopes.length > 0
    const off =
      agreement.site.lacks(Math.max(levelOfSpec(spec), isSealed ? FLEETS : 0)) ?? refusesRules(context, spec)
    if (off !== undefined) return done(failed(off))
    const free = start ? withFreePorts(context, reachable, { spec: writeSpec(spec) }) : reachable
    const userData = withholds(agreement) ? userDataIn(spec) : undefined
    const text = writeSpec(userData === undefined ? spec : withoutUserData(spec))
    const sized = disks.map(({ image, bytes }) => ({ image, bytes }))
    const images = disks.map(({ image, dataBytes }) => ({ image, dataBytes }))
    const fresh = order.id ?? `${config.identity.site}-${newUlid(ports.clock.wallMs(), ports.dice)}`
    const vm = order.twinOf === undefined ? fresh : twinId(fresh, order.twinOf)
    const { level, state } = agreement.site
    const over = overQuota(state, { id: vm, name: spec.name, spec: text, disks }, level)
    if (over !== undefined && replaces === undefined) return done(failed(over))
    const { state: mesh } = agreement.mesh
    const following = replaces === undefined ? [] : tiedAt(mesh, homeOf(mesh, replaces).site)
    const request = {
      ...requestOf({ name: spec.name, spec: text, disks: sized }),
      id: replaces ?? vm,
      following,
      isHostNamed: order.required !== undefined,
    }
    const given = {
      preferred: preferred === undefined ? [] : [preferred],
      isFailover: replaces !== undefined,
    }
    const find = (found: (placed: Placement) => void): void =>
      termsForCb(context, request, free, replaces === undefined, (terms) => {
        const place = (hosts: readonly Host[], chosen: typeof found): void =>
          chooseCb(context, request, hosts, { ...terms, ...given }, chosen)
        placeVm(context, place, free, { what: `vm ${spec.name}`, images }, found)
      })
    find((placed) => {
      const asleep = placed.ok ? undefined : findSleeper(context, request, free, given)
      if (asleep !== undefined) {
        const foreseen = {
          id: vm,
          name: spec.name,
          host: nameOfPeer(context, asleep),
          epoch: '1.1',
          wakes: true,
        }
        return done(order.dryRun === true ? ok(foreseen) : failed(hostAsleep(context, asleep, spec.name)))
      }
      if (!placed.ok)
        return done(failed({ code: 'NO_HOST', vm: spec.name, reasons: placed.reasons.slice(0, 64) }))
      const record = { name: spec.name, spec: text, wanted: start ? 'running' : 'stopped' } as const
      const warnings = specWarnings(context, { ...record, host: placed.host })
      const placement = {
        id: vm,
        name: spec.name,
        host: nameOfPeer(context, placed.host),
        epoch: '1.1',
        ...(warnings.length > 0 && { warnings }),
      }
      const end: Done<unknown> = (outcome) => {
        forgetChoice(context, request.id)
        done(outcome.ok ? ok(placement) : outcome)
      }
      if (order.dryRun === true) return end(whyNoAddresses(context, { id: vm, spec: text }) ?? ok(undefined))
      const entry = {
        kind: 'vm-create',
        vm,
        ...record,
        disks: sized,
        host: placed.host,
        ...(order.queued && { queued: order.queued }),
        ...(origin && { origin }),
        ...(replaces !== undefined && level >= FLEETS && { isFork: true }),
      } as const
      const commit = (committed: Done<unknown>): void =>
        withAddressesCb(
          context,
          { id: vm, spec: text },
          (addresses, next) => agreement.proposeSite({ ...entry, ...(addresses && { addresses }) }, next),
          committed,
        )
      const propose = (): void =>
        replaces === undefined ? context.moves.siteTies.join({ ...record, id: vm }, commit, end) : commit(end)
      if (userData === undefined) return propose()
      context.rpc.call(placed.host, 'user-data.keep', { name: vm, userData }, (kept) =>
        kept.ok ? propose() : end(kept),
      )
    })
  })
}

function hostOfSite(context: Context, typed: string): PeerId {
  const { id } = must(findPeer(context, typed))
  if (Object.hasOwn(context.agreement.site.state.hosts, id)) return id
  const why = `${typed} is not a host of site ${context.config.identity.siteName}`
  return refuse({ code: 'USAGE', why, next: 'godwit peer list' })
}

/** As much of an id as `image list` shows. */
const LISTED_ID_LENGTH = 12

const NO_IMAGE = { image: BLANK.image, name: 'blank', bytes: BLANK.bytes, dataBytes: 0 }

/** @throws GodwitError NOT_FOUND */
export function imageNamed(images: Readonly<Record<string, SiteImage>>, name: string): SiteImage {
  const all = allVersions(images)
  return (
    all.find((each) => each.name === name) ??
    all.find(({ image }) => name.length >= LISTED_ID_LENGTH && image.startsWith(name)) ??
    refuse({ code: 'NOT_FOUND', what: 'image', name, ...kernelAdvice(name) })
  )
}

/** The function throws a GodwitError for one that went with its host. */
export const freeVolumeIn =
  ({ agreement: { mesh, site } }: Context): VolumeFacts['volume'] =>
  (name) => {
    const free = recordNamed(site.state, name)
    return free?.host !== undefined && isRemoved(mesh.state, free.host) ? refuse(refusal(name, 'lost')) : free
  }

export const originsIn = (
  images: Readonly<Record<string, SiteImage>>,
  foreign: readonly SiteImage[] = [],
): Origins => ({
  containerIn: (image) => (foreign.find(({ name }) => name === image) ?? imageNamed(images, image)).container,
})

/** The images of its disks, by slot. @throws GodwitError when this site cannot create a VM from the spec. */
export function checkedDisks(
  { agreement }: Context,
  spec: NewSpec,
  foreign: readonly SiteImage[] = [],
): SiteImage[] {
  const { images, vms } = agreement.site.state
  if (isWithheld(spec)) {
    const next = '`--user-data FILE`; `godwit vm show NAME --user-data` prints that of a VM that still exists'
    refuse({
      code: 'USAGE',
      why: 'the spec is without its user data, which was kept with its VM alone',
      next,
    })
  }
  const disks = Array.from({ length: slotCount(slotted(spec)) }, (_, slot) => {
    const { image, source, volume = '' } = diskIn(spec, slot) ?? {}
    const free = source && recordNamed(agreement.site.state, volume)
    if (free) return { ...source, name: volume, dataBytes: free.dataBytes }
    return image === undefined
      ? NO_IMAGE
      : (foreign.find(({ name }) => name === image) ?? imageNamed(images, image))
  })
  for (const [index, disk] of disks.entries()) {
    const sizeMiB = diskIn(spec, index)?.sizeMiB
    if (sizeMiB !== undefined && sizeMiB * 1024 ** 2 < disk.bytes) {
      refuse({ code: 'USAGE', why: `disk ${index}: ${sizeMiB} MiB is less than image ${disk.name} holds` })
    }
  }
  const isMissing = (wanted: string): boolean => !Object.values(vms).some(({ name }) => name === wanted)
  const dependency = spec.dependsOn.find(isMissing)
  if (dependency !== undefined) refuse({ code: 'NOT_FOUND', what: 'vm', name: dependency })
  return disks
}

export const createNew = (
  context: Context,
  order: Parameters<typeof createNewCb>[1],
  foreign: readonly SiteImage[],
  id?: VmId,
) => waitFor((done: CallOfCb<'vm.create'>['done']) => createNewCb(context, order, foreign, done, id))
