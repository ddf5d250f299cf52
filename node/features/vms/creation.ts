/**
 * Handles `vm create`: the leader of the site's group checks the spec, places the VM on a host, and commits both to the
 * log.
 */
import type { Failure } from '../../../protocols/errors.ts'
import { newUlid, type PeerId, type VmId } from '../../../protocols/ids.ts'
import type { IssuedAddress } from '../../../protocols/networks.ts'
import { must, refuse, refuseIf } from '../../../protocols/outcome.ts'
import type { Origin } from '../../../protocols/points.ts'
import { BLANK } from '../../../storage/images/blank.ts'
import type { Routine } from '../../base/routine.ts'
import type { Host } from '../../placement/filters.ts'
import { tiedAt } from '../../placement/groups.ts'
import { requestOf } from '../../placement/hosts.ts'
import { withMachine } from '../../placement/new-machine.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import { homeOf, isRemoved } from '../../state/mesh.ts'
import type { Ticket } from '../../state/queue.ts'
import { overQuota } from '../../state/access/quotas.ts'
import { whyNoReplicas } from '../../state/replica-targets.ts'
import { full, nameTaken } from '../../state/site-commands/checks.ts'
import type { SiteImage, SiteVm } from '../../state/site.ts'
import { isTaken, recordNamed, refusal, whyNotHeld } from '../../state/volumes.ts'
import { ask } from '../../toolkit/ask.ts'
import { findSite, type Site } from '../../toolkit/ask-site.ts'
import { committedAtLeader } from '../../toolkit/forwarding.ts'
import { proposeSite } from '../../toolkit/logs.ts'
import { findHostOfSite, hostAsleep, nameOfPeer } from '../../toolkit/lookup.ts'
import { diskIn, slotCount, slotted, withoutDiskHistory } from '../../vm/disk-slots.ts'
import { kernelAdvice, withKernel } from '../../vm/kernel-disc.ts'
import { type Origins, withImageKeys, withMarks } from '../../vm/mountable.ts'
import { whyMisread } from '../../vm/protection/protection.ts'
import { poolIn } from '../../vm/pools.ts'
import { levelOfSpec } from '../../vm/spec/spec-levels.ts'
import type { NewSpec, VmSpec } from '../../vm/spec/spec.ts'
import { specOf, unsupportedIn, writeSpec } from '../../vm/spec/stored-spec.ts'
import { twinId } from '../../vm/twins.ts'
import { attached, type VolumeFacts } from '../../vm/volume-disks.ts'
import { isWithheld, userDataIn, withoutUserData } from '../../vm/user-data/withheld-user-data.ts'
import { allVersions } from '../images/store/versions.ts'
import { fixedAddressesOf, withAddresses, whyNoAddresses } from '../networks/addresses.ts'
import { choose, forgetChoice } from '../placement/choice.ts'
import { siteAfter, supposedOn } from '../placement/earlier-steps.ts'
import { learnHosts } from '../placement/host-abilities.ts'
import { placeWithinQuota } from '../placement/placement-quota.ts'
import { reachableHosts, withFreePorts } from '../placement/reachable-hosts.ts'
import { refusesRules } from '../placement/rule-checks.ts'
import { findSleeper } from '../placement/sleep-placement.ts'
import { termsFor } from '../placement/terms.ts'
import { whyNoOtherSite, whyNotAutomatic } from './automatic-failover.ts'
import { createElsewhere, siteAsked } from './create-away.ts'
import { missingProtection, specWarnings } from './spec-warnings.ts'
import { saysWhatItInherits } from '../../vm/protection/rule-kinds.ts'
import { refusedAsRenamed, wasRenamedFrom } from '../../vm/spec/applied-spec.ts'
import { extendedRule, whyNotInherited } from './own-rule.ts'
import type { Context, Handlers } from './context.ts'
import { driverOf, isContainer, QEMU } from '../../vm/runtimes.ts'
import { HOMELABS } from '../../../protocols/features.ts'
import { withPins } from '../../placement/host-offers.ts'
import { withReserve } from '../../vm/containers/container-limits.ts'
import { isOnLink } from '../../vm/nic-rules.ts'

type Order = {
  /** The id of the new VM. A caller may choose it beforehand, so that a retry creates no second VM. */
  readonly id?: VmId | undefined
  readonly spec: (hosts: readonly Host[]) => VmSpec
  readonly disks: readonly Pick<SiteImage, 'bytes' | 'dataBytes' | 'image'>[]
  readonly origin?: Origin
  /** The preferred host. The VM goes to another host only if it does not fit there. */
  readonly preferred?: PeerId | undefined
  /** The only host on which the VM may be placed. */
  readonly required?: PeerId | undefined
  /**
   * For a fork, the VM whose place it takes in site-level `apart` and `together` groups. The mesh's log is not asked,
   * because the mesh may have lost its majority with that VM's site.
   */
  readonly replaces?: VmId | undefined
  readonly twinOf?: VmId | undefined
  /**
   * Whether the VM may use the memory that its host keeps for itself. That holds for the VM of a drill, and for a VM that
   * a fleet creates in place of a lost one.
   */
  readonly mayUseReserve?: boolean | undefined
  readonly addresses?: IssuedAddress[] | undefined
  readonly isParked?: boolean | undefined
  readonly start: boolean
  readonly early?: boolean | undefined
  readonly dryRun?: boolean | undefined
  readonly earlier?: Params<'vm.create'>['earlier']
  readonly queued?: Ticket | undefined
}

type Catalog = Readonly<Record<string, SiteImage>>
type Created = Answer<'vm.create'>
type NewVm = Pick<SiteVm, 'disks' | 'id' | 'name' | 'spec'>

export const VM_CREATION = {
  *'vm.create'(context, call) {
    const misread = whyMisread(call.params.spec.protect)
    if (misread !== undefined) refuse({ code: 'USAGE', why: misread })
    const away =
      call.hops === 0 ? (siteAsked(context, call.params) ?? ownSiteFor(context, call.params)) : undefined
    // A VM that names an existing volume stays at this site, because at another site the name would create a new
    // volume.
    const isBound =
      away === 'auto' &&
      call.params.spec.disks.some(({ volume = '' }) => isTaken(context.agreement.site.state, volume))
    if (away !== undefined && !isBound) return yield* createElsewhere(context, away, call.params)
    // `site` is removed before forwarding, because this site is already chosen.
    const { site: _, ...params } = call.params
    yield* committedAtLeader(context, { ...call, params })
    return yield* createNew(context, params, [])
  },

  *'vm.create-here'(context, call) {
    yield* committedAtLeader(context, call)
    const own = Object.values(context.agreement.site.state.images)
    const foreign = call.params.images.filter(({ name }) => !own.some((each) => each.name === name))
    const downloads = foreign
      .filter(({ image }) => !own.some((each) => each.image === image))
      .map(({ dataBytes, name, site }) => ({ name, site, dataBytes }))
    const created = yield* createNew(context, call.params, foreign)
    return { ...created, downloads }
  },

  *'vm.create-from'(context, call) {
    const { disks, host, isDrill, spec, ...terms } = call.params
    yield* committedAtLeader(context, call)
    const [unknown] = unsupportedIn({ spec })
    if (unknown !== undefined) refuse({ code: 'UNSUPPORTED', what: `${unknown} in the spec of the point` })
    const images = disks.map((disk) => ({ ...disk, dataBytes: 0 }))
    const order = { ...terms, disks: images, preferred: host }
    const own = specOf({ spec })
    // A site with an older host still makes a clone, which then keeps the machine id of its original.
    const isOlder = context.agreement.site.level < HOMELABS && own.cloudInit?.isClone
    const known = isOlder ? { ...own, cloudInit: { userData: own.cloudInit?.userData ?? '' } } : own
    return yield* create(context, { ...order, mayUseReserve: isDrill, spec: () => known })
  },
} satisfies Handlers

/**
 * Returns this site if an early start needs an image that the site has no name for. The VM is then created as it would
 * be at another site, where its host downloads the image by its id.
 */
function ownSiteFor(context: Context, { early, spec }: Params<'vm.create'>): Site | undefined {
  const names = allVersions(context.agreement.site.state.images).map(({ name }) => name)
  const lacksImage = spec.disks.some(({ image }) => image !== undefined && !names.includes(image))
  return early === true && lacksImage ? findSite(context, undefined) : undefined
}

/** @param ofOthers The images of other sites, under the names that the spec uses for them. */
export function* createNew(
  context: Context,
  {
    awaited,
    dryRun,
    earlier,
    early,
    extendsRule,
    host,
    mayUseReserve,
    queued,
    spec: written,
    start,
  }: Params<'vm.create'> & Pick<Order, 'mayUseReserve' | 'queued'>,
  ofOthers: readonly SiteImage[],
  id?: VmId,
): Routine<Created> {
  const { state } = context.agreement.site
  const foreign = [...ofOthers, ...standIns({ awaited, dryRun }, written)]
  const rule = extendsRule && { protect: extendedRule(context, written.protect) }
  const bare = withoutDiskHistory({ ...written, ...rule })
  const volume = freeVolumeIn(context)
  const image = (name: string): SiteImage => imageNamed(state.images, name, foreign)
  const plain = { ...bare, disks: bare.disks.map((disk) => attached(disk, { image, volume })) }
  const origins = { ...originsIn(state.images, foreign), volume }
  const spec = must(withMarks(withKernel(withImageKeys(plain, origins)), origins))
  const required = host === undefined ? undefined : findHostOfSite(context, host)
  const disks = checkedDisks(context, spec, foreign)
  const place = { site: context.config.identity.site, hosts: state.hosts }
  if (dryRun || spec.disks.some((disk) => disk.volume)) refuseIf(nameTaken(state, id ?? '', spec.name))
  if (spec.applied !== undefined) refuseIf(whyRenamed(context, spec.name))
  refuseIf(whyNotHeld(state, id ?? '', { spec: JSON.stringify(spec) }))
  refuseIf(whyNoReplicas(context.agreement.mesh.state, place, spec.protect))
  refuseIf(whyNotAutomatic(state, spec) ?? whyNoOtherSite(context, id ?? '', spec))
  const complete = (hosts: readonly Host[]): VmSpec => {
    const chosen = withMachine(spec, hosts)
    // A container with `reserve` could not move to a site of an older version.
    const isKnown = Math.min(context.agreement.site.level, context.agreement.mesh.level) >= HOMELABS
    if (!isKnown) return chosen
    return withReserve(
      withPins(
        chosen,
        hosts.map(({ published }) => published?.abilities),
      ),
    )
  }
  const preferred = spec.disks.map((disk) => recordNamed(state, disk.volume ?? '')?.host).find(Boolean)
  return yield* create(context, {
    id,
    dryRun,
    ...(dryRun && { earlier }),
    early,
    mayUseReserve,
    queued,
    start,
    preferred,
    required,
    spec: complete,
    disks,
  })
}

function* create(context: Context, order: Order): Routine<Created> {
  const { agreement } = context
  const { dryRun, replaces } = order
  const { nics, placement } = order.spec([])
  const needsBridge = nics.some(isOnLink)
  const abilities = yield* learnHosts(context, placement, needsBridge)
  const site = siteAfter(agreement.site.state, order.earlier)
  const reachable = reachableHosts(context, abilities, undefined, site).filter(
    ({ id }) => id === (order.required ?? id),
  )
  const spec = order.spec(reachable)
  refuseIf(agreement.site.lacks(levelOfSpec(spec)))
  if (saysWhatItInherits(spec.protect)) refuseIf(whyNotInherited(context))
  refuseIf(refusesRules(context, spec))
  if (order.early && driverOf(spec) !== QEMU) refuse({ code: 'USAGE', why: 'a container cannot start early' })
  if (order.start && spec.barred !== undefined)
    refuse({
      code: 'USAGE',
      why: `the spec bars ${spec.name} from starting: remove its key barred, or add --no-start`,
    })
  const hosts = order.start ? withFreePorts(context, reachable, { spec: writeSpec(spec) }, site) : reachable
  const userData = userDataIn(spec)
  const vm = newVm(context, order, userData === undefined ? spec : withoutUserData(spec))
  const { id, name } = vm
  const { level, state } = agreement.site
  if (replaces === undefined) refuseIf(overQuota(site, vm, level))

  const { host, isAsleep } = yield* chooseHost(context, order, vm, hosts)
  const created = { id, name, host: nameOfPeer(context, host), epoch: '1.1' }
  if (isAsleep) return dryRun ? { ...created, wakes: true } : refuse(hostAsleep(context, host, name))
  const entry = {
    kind: 'vm-create',
    vm: id,
    name,
    spec: vm.spec,
    wanted: order.start ? 'running' : 'stopped',
    disks: vm.disks,
    host,
    ...(order.early && { early: true }),
    ...(order.queued && { queued: order.queued }),
    ...(order.origin && { origin: order.origin }),
    ...(replaces !== undefined && { isFork: true }),
  } as const
  const warnings = [
    ...specWarnings(context, entry),
    ...(dryRun ? yield* missingProtection(context, id, spec) : []),
  ]
  const answer = { ...created, ...(warnings.length > 0 && { warnings }) }
  // A VM that comes back from a recovery point takes any address if its own is taken.
  const fixed = order.origin === undefined ? fixedAddressesOf(vm) : []
  const commit = (): Routine<unknown> =>
    withAddresses(context, { ...vm, addresses: order.addresses, fixed }, (addresses = order.addresses) =>
      proposeSite(context, { ...entry, ...(addresses && { addresses }) }),
    )
  try {
    if (dryRun) {
      refuseIf(whyNoAddresses(context, vm))
      // The log's remaining check is called directly. A rehearsal would parse every spec of a large site again.
      refuseIf(full(state))
      return { ...answer, ...(order.earlier && supposedOn(host, { ...vm, wanted: entry.wanted })) }
    }
    if (userData !== undefined) yield* ask(context, host, 'user-data.keep', { name: id, userData })
    if (replaces === undefined) yield* context.moves.siteTies.join(vm, commit())
    else yield* commit()
    return answer
  } finally {
    forgetChoice(context, replaces ?? id)
  }
}

function newVm({ config, observation, ports }: Context, order: Order, spec: VmSpec): NewVm {
  const id = order.id ?? `${config.identity.site}-${newUlid(observation.time().nowMs, ports.dice)}`
  return {
    id: order.twinOf === undefined ? id : twinId(id, order.twinOf),
    name: spec.name,
    spec: writeSpec(spec),
    disks: order.disks.map(({ image, bytes }) => ({ image, bytes })),
  }
}

/** Chooses the host of a new VM. A sleeping host is chosen only if no other host takes the VM. */
function* chooseHost(context: Context, order: Order, { id, ...vm }: NewVm, hosts: readonly Host[]) {
  const { preferred, replaces } = order
  const mesh = context.agreement.mesh.state
  const isFailover = replaces !== undefined
  const mayUseReserve = isFailover || order.twinOf !== undefined || order.mayUseReserve === true
  const demand = requestOf(vm)
  const request = {
    ...demand,
    ...(!mayUseReserve && { addedMemoryMiB: demand.memoryMiB }),
    id: replaces ?? id,
    original: order.twinOf,
    following: isFailover ? tiedAt(mesh, homeOf(mesh, replaces).site) : [],
    isHostNamed: order.required !== undefined,
    isNew: order.origin === undefined,
    ...(order.isParked && { isParked: true }),
  }
  const given = { preferred: preferred === undefined ? [] : [preferred], isFailover }
  const images = order.disks.map(({ image, dataBytes }) => ({ image, dataBytes }))
  const pool = poolIn(vm)
  const terms = yield* termsFor(context, request, hosts, !isFailover)
  const place = (among: readonly Host[]) => choose(context, request, among, { ...terms, ...given })
  const placed = yield* placeWithinQuota(context, place, hosts, {
    what: `vm ${vm.name}`,
    images,
    ...(pool !== undefined && { pool }),
  })
  if (placed.ok) return { host: placed.host, isAsleep: false }
  const host = findSleeper(context, request, hosts, given)
  if (host === undefined) refuse({ code: 'NO_HOST', vm: vm.name, reasons: placed.reasons.slice(0, 64) })
  return { host, isAsleep: true }
}

/** The shortest accepted prefix of an image id, which is the length that `image list` shows. */
const LISTED_ID_LENGTH = 12

const NO_IMAGE = { image: BLANK.image, name: 'blank', bytes: BLANK.bytes, dataBytes: 0 }

/** Returns stand-ins for the images that the real command would download first, so that a dry run can check the rest. */
export function standIns(
  { awaited = [], dryRun }: Pick<Params<'vm.create'>, 'awaited' | 'dryRun'>,
  spec: NewSpec,
): SiteImage[] {
  const kind = isContainer(spec) && { container: { arch: spec.arch ?? 'x86-64' } }
  return dryRun ? awaited.map((image) => ({ ...NO_IMAGE, ...image, ...kind })) : []
}

/** @throws GodwitError NOT_FOUND */
export function imageNamed(images: Catalog, name: string, foreign: readonly SiteImage[] = []): SiteImage {
  const all = allVersions(images)
  return (
    [...foreign, ...all].find((each) => each.name === name) ??
    all.find(({ image }) => name.length >= LISTED_ID_LENGTH && image.startsWith(name)) ??
    refuse({ code: 'NOT_FOUND', what: 'image', name, ...kernelAdvice(name), ...catalogAdvice(name) })
  )
}

/**
 * Advises importing a name of the form `NAME:VERSION` first. Only the flag `--image` of `vm create` looks such a name
 * up in the catalog of downloadable images (`godwit image catalog`). A spec file must name an imported image, so that
 * all its VMs get the same image.
 */
const catalogAdvice = (name: string): object | false =>
  /^[\w-]+:[\w.-]+$/.test(name) && {
    check: `godwit image import ${name.replaceAll(/[:.]/g, '-')} ${name}, and write the first of these names`,
  }

/**
 * Returns a function that looks up an unattached volume. That function throws a GodwitError for a volume that was lost
 * with a removed host.
 */
export const freeVolumeIn =
  ({ agreement: { mesh, site } }: Context): VolumeFacts['volume'] =>
  (name) => {
    const free = recordNamed(site.state, name)
    return free?.host !== undefined && isRemoved(mesh.state, free.host) ? refuse(refusal(name, 'lost')) : free
  }

export const originsIn = (images: Catalog, foreign: readonly SiteImage[] = []): Origins => ({
  containerIn: (image) => imageNamed(images, image, foreign).container,
})

/**
 * Returns the images of a new VM's disks, indexed by slot.
 * @throws GodwitError when this site cannot create a VM from the spec.
 */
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
    return image === undefined ? NO_IMAGE : imageNamed(images, image, foreign)
  })
  for (const [index, disk] of disks.entries()) {
    const sizeMiB = diskIn(spec, index)?.sizeMiB
    if (sizeMiB !== undefined && sizeMiB * 1024 ** 2 < disk.bytes) {
      refuse({
        code: 'USAGE',
        why: `disk ${index}: ${sizeMiB} MiB is less than image ${disk.name} holds`,
        cause: { code: 'bad-disk' },
      })
    }
  }
  const isMissing = (wanted: string): boolean => !Object.values(vms).some(({ name }) => name === wanted)
  const dependency = spec.dependsOn.find(isMissing)
  if (dependency !== undefined) refuse({ code: 'NOT_FOUND', what: 'vm', name: dependency })
  return disks
}

/** Refuses to create a file's VM a second time after it was renamed. */
function whyRenamed({ agreement, config }: Context, name: string): Failure | undefined {
  const vm = Object.values(agreement.site.state.vms).find(
    (each) => !each.deleting && wasRenamedFrom(each.id, specOf(each), name),
  )
  return vm && refusedAsRenamed(name, { name: vm.name, site: config.identity.siteName })
}
