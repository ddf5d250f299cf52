/**
 * Places a VM when more counts than its own rules: its followers (the members of its group that move after it), the
 * hosts that hold its data, or a failover.
 */
import type { PeerId, VmId } from '../../protocols/ids.ts'
import { spelled } from '../../protocols/wording/phrases.ts'
import { tiesOf } from '../state/ties.ts'
import { isHard, nameOfTie, type Tie } from '../vm/placement-rules.ts'
import { FILTERS, type Host, type PlaceRequest } from './filters.ts'
import { requestOf, type Supposed, supposing } from './hosts.ts'
import { place, type Placement, type PlacementPreferences } from './place.ts'
import { homeOf, type MeshState } from '../state/mesh.ts'
import { firstDefined } from '../base/collections.ts'
import { finish, type Search, Work } from './planner/work.ts'
import { byGroup } from './group-index.ts'
import { whyPortTaken } from './taken-ports.ts'

export type Follower = Omit<Supposed, 'host' | 'wanted'>

export type Circumstances = PlacementPreferences & {
  /**
   * Selects the hosts that the VM may get; all hosts if absent. The members of its placement group that move after it
   * may get any host.
   */
  readonly allows?: (host: PeerId) => boolean
  /** The hosts to try first. The VM goes to another host only if none of these accepts it. */
  readonly preferred?: readonly PeerId[]
  /** The VMs that will move after this VM, so its destination needs capacity for them too. */
  readonly followers?: readonly Follower[]
  /**
   * Whether this is a failover. Rather than stay down, the VM is then placed without capacity for the VMs of its group
   * that move after it, and if necessary breaks the rules that a failover may break.
   */
  readonly isFailover?: boolean
}

/**
 * The most trial placements of a VM's followers (the VMs of its group that move after it) for one placement request.
 * Each trial reads all VMs of the site.
 */
const TRIALS_MAX = 64

export const placeMember = (request: PlaceRequest, hosts: readonly Host[], given: Circumstances): Placement =>
  finish(placingMember(request, hosts, given))

/** Does the same as `placeMember`, but yields before each placement so that other work can run. */
export function* placingMember(
  request: PlaceRequest,
  hosts: readonly Host[],
  given: Circumstances,
): Search<Placement> {
  const { allows = () => true, followers = [], isFailover = false, preferred = [] } = given
  const asked = { ...request, following: [...(request.following ?? []), ...followers.map(({ id }) => id)] }
  function* attempt(vm: PlaceRequest, after: readonly Follower[]): Search<Placement> {
    const vetoes = new Map(given.vetoes)
    const allowed = hosts.filter(({ id }) => allows(id))
    const sharing = boundTo({ id: vm.id ?? '', spec: vm.spec ?? '{}' }, after, ({ by }) => by === 'host')
    const requests = sharing.map((each) => ({
      ...requestOf(each),
      isMove: true,
      following: [...asked.following, vm.id ?? ''],
    }))
    const work = new Work()
    for (const host of sharing.length > 0 ? allowed : []) {
      work.add(FILTERS.length * sharing.length)
      if (work.isPauseDue()) yield
      const why = whyNotBeside(vm, requests, host)
      if (why !== undefined) vetoes.set(host.id, why)
    }
    // The VMs that move after this VM have to be placed in turn if they choose among hosts, or count against the `max`
    // of one placement rule.
    const isSettled =
      sharing.length === after.length && after.flatMap(tiesOf).every(({ max = 1 }) => max === 1)
    const near = allowed.filter(({ id }) => preferred.includes(id))
    for (let trials = 0; ; trials += after.length) {
      yield
      const first = near.length > 0 ? place(vm, near, { ...given, vetoes }) : undefined
      const placed = first?.ok === true ? first : place(vm, allowed, { ...given, vetoes })
      const why = placed.ok && !isSettled ? yield* whyNotAll(vm, placed.host, hosts, after) : undefined
      if (!placed.ok || why === undefined) return placed
      if (trials >= TRIALS_MAX)
        return { ok: false, reasons: [{ host: 'each of the best hosts', why }], causes: [] }
      vetoes.set(placed.host, why)
    }
  }
  const whole = yield* attempt(asked, followers)
  if (whole.ok || !isFailover || request.rules === undefined) return whole
  const alone = yield* attempt(asked, [])
  return alone.ok ? alone : yield* attempt({ ...asked, isLastResort: true }, [])
}

/** Returns why the host cannot also take `followers`, the VMs that move after `first` and must share a host with it. */
function whyNotBeside(
  first: PlaceRequest,
  followers: readonly PlaceRequest[],
  host: Host,
): string | undefined {
  const then = { ...host, committed: { ...host.committed } }
  for (const [at, request] of followers.entries()) {
    for (const key of ['cpus', 'memoryMiB', 'diskBytes'] as const)
      then.committed[key] += (followers[at - 1] ?? first)[key]
    const { id = '', spec = '', vm } = request
    const why =
      firstDefined(FILTERS, ({ refuse }) => refuse(then, request)) ??
      whyPortTaken({ id, spec }, host.id, host.vms)?.why
    if (why !== undefined) return `cannot take ${vm} too: ${spelled(why)}`
  }
  return undefined
}

function* whyNotAll(
  first: PlaceRequest,
  host: PeerId,
  hosts: readonly Host[],
  followers: readonly Follower[],
): Search<string | undefined> {
  const { diskBytes: bytes, id = '', spec = '', vm: name } = first
  const placed: Supposed[] = [{ id, name, spec, bytes, host }]
  for (const [at, vm] of followers.entries()) {
    const request = { ...requestOf(vm), isMove: true, following: followers.slice(at).map((each) => each.id) }
    yield
    const then = supposing(hosts, placed, vm.id)
    yield
    const next = place(request, then)
    if (next.ok) placed.push({ ...vm, host: next.host })
    else {
      const hostName = hosts.find((each) => each.id === host)?.name
      return `cannot take ${vm.name} too: ${spelled(next.reasons.find((each) => each.host === hostName)?.why ?? '')}`
    }
  }
  return undefined
}

/** Returns the VMs among `others` that a hard `together` rule binds to the VM, directly or transitively. */
export function boundTo<Vm extends { readonly id: VmId; readonly spec: string }>(
  vm: { readonly id: VmId; readonly spec: string },
  others: readonly Vm[],
  counts: (tie: Tie) => boolean = () => true,
): Vm[] {
  const bonds = (each: typeof vm): Tie[] =>
    tiesOf(each).filter((tie) => tie.kind === 'together' && counts(tie))
  if (bonds(vm).length === 0) return []
  const records = byGroup(others)
  const bound = new Set<Vm>()
  const groups = new Map(bonds(vm).map((tie) => [nameOfTie(tie), tie.group]))
  for (const [name, group] of groups) {
    const bondOf = (each: typeof vm): Tie[] => bonds(each).filter((tie) => nameOfTie(tie) === name)
    const members = records.get(group)?.filter((each) => bondOf(each).length > 0) ?? []
    if (![vm, ...members].flatMap(bondOf).some(isHard)) continue
    for (const other of members.filter(({ id }) => id !== vm.id)) {
      bound.add(other)
      for (const tie of bonds(other)) groups.set(nameOfTie(tie), tie.group)
    }
  }
  return [...bound]
}

/**
 * Returns the VMs of a site that have an `apart` or `together` rule by site. When the site is lost, they follow the
 * first of them that is brought back.
 */
export const tiedAt = (mesh: MeshState, site: string): VmId[] =>
  Object.keys(mesh.tied ?? {}).filter((id) => homeOf(mesh, id).site === site)
