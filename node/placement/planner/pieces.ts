/**
 * Turns a snapshot of a site's hosts and VMs into the objects that the planner moves around, called pieces. VMs that
 * have to share a host become one piece.
 */
import type { Words } from '../../../protocols/wording/phrases.ts'
import type { HostState, Size, Snapshot, SnapshotHost, SnapshotVm, Tie } from './snapshot.ts'
import type { Search, Work } from './work.ts'

const MIB = 1024 ** 2
export const GIB = 1024 ** 3
export const NO_SIZE: Size = { cpus: 0, memoryMiB: 0, diskBytes: 0 }

export class Host {
  readonly given: SnapshotHost
  /** The most that may be committed on the host. `cpus` counts virtual CPUs. */
  readonly limit: Size
  readonly perMiB: number
  readonly perCore: number
  readonly pieces: Piece[] = []
  state: HostState
  /** The committed CPUs, followed by the committed memory and disk space. */
  cpus = 0
  memoryMiB = 0
  diskBytes = 0
  /**
   * A number that changes whenever the host's `pieces` (its VMs, grouped if they must share a host) change, so that
   * caches can be validated.
   */
  version = 0

  constructor(given: SnapshotHost, overcommit: number) {
    const { cpus, diskBytes, memoryMiB } = given.capacity
    this.given = given
    this.limit = { cpus: cpus * overcommit, memoryMiB, diskBytes }
    this.perMiB = 1 / (memoryMiB || 1)
    this.perCore = 1 / (cpus || 1)
    this.state = given.state
    this.commit(given.held ?? NO_SIZE, 1)
  }

  get isLeft(): boolean {
    return this.state === 'draining' || this.state === 'lost'
  }

  commit({ cpus, diskBytes, memoryMiB }: Size, sign: 1 | -1): void {
    this.cpus += sign * cpus
    this.memoryMiB += sign * memoryMiB
    this.diskBytes += sign * diskBytes
  }
}

export type Group = Required<Tie> & {
  /**
   * The group's pieces (VMs, or sets of VMs that must share a host). A piece appears once for each of its VMs in the
   * group.
   */
  readonly members: Piece[]
}

export class Piece {
  readonly vms: readonly SnapshotVm[]
  readonly name: string
  readonly size: Size
  readonly home: Host | undefined
  readonly stays: SnapshotVm | undefined
  readonly hard: Group[] = []
  readonly soft: Group[] = []
  readonly #hasStandby: boolean
  host: Host | undefined

  constructor(vms: readonly SnapshotVm[], home: Host | undefined) {
    this.vms = vms
    this.name = vms.map(({ name }) => name).join(' and ')
    this.size = total(vms.map(({ size }) => size))
    this.home = home
    this.stays = vms.find(({ stays }) => stays !== undefined)
    this.#hasStandby = vms.some(({ standby }) => standby !== undefined)
  }

  /**
   * Returns the resources that this piece (a VM, or VMs that must share a host) adds to a host. A host that is the
   * standby of one of its VMs has committed a part already.
   */
  sizeOn(host: Host): Size {
    if (!this.#hasStandby) return this.size
    const held = total(
      this.vms.map(({ standby }) => (standby?.host === host.given.id ? standby.size : NO_SIZE)),
    )
    return sized((key) => Math.max(0, this.size[key] - held[key]))
  }

  refusalBy(host: Host): Words | undefined {
    for (const { refusals } of this.vms) if (refusals?.has(host.given.id)) return refusals.get(host.given.id)
    return undefined
  }
}

export const bytesOf = (vm: SnapshotVm, to: Host): number =>
  vm.moveBytesTo?.get(to.given.id) ?? vm.moveBytes ?? (vm.host === undefined ? 0 : vm.size.memoryMiB * MIB)

export const placeOf = ({ given: { id, labels } }: Host, by: string): string =>
  by === 'host' ? id : ((labels !== undefined && Object.hasOwn(labels, by) ? labels[by] : undefined) ?? '')

/**
 * Makes the planner's hosts and pieces (VMs, or sets of VMs that move together) from a snapshot of the site. The pieces
 * are not put on their hosts yet. A VM whose host is not in the snapshot is left out.
 */
export function* piecesOf(
  snapshot: Snapshot,
  overcommit: number,
  work: Work,
): Search<{ hosts: Host[]; pieces: Piece[] }> {
  const hosts = snapshot.hosts.map((host) => new Host(host, overcommit))
  const byId = new Map<string | undefined, Host>(hosts.map((host) => [host.given.id, host]))
  const vms = snapshot.vms.filter(({ host }) => host === undefined || byId.has(host))
  const groups = groupsOf(vms, hosts)
  const pieces: Piece[] = []
  for (const some of bundled(vms, groups)) {
    const piece = new Piece(some, byId.get(some[0]?.host))
    pieces.push(piece)
    work.add(16)
    if (work.isPauseDue()) yield
    for (const vm of piece.vms) {
      if (vm.standby !== undefined) byId.get(vm.standby.host)?.commit(vm.standby.size, 1)
      for (const group of groups.get(vm) ?? []) {
        const own = group.weight === Infinity ? piece.hard : piece.soft
        if (!own.includes(group)) own.push(group)
        group.members.push(piece)
      }
    }
  }
  return { hosts, pieces }
}

function groupsOf(vms: readonly SnapshotVm[], hosts: readonly Host[]): Map<SnapshotVm, Set<Group>> {
  const all = vms.flatMap((vm) => vm.ties?.map((tie) => ({ vm, tie })) ?? [])
  const groups = new Map<SnapshotVm, Set<Group>>()
  for (const tied of Map.groupBy(all, ({ tie }) => `${tie.kind} ${tie.by} ${tie.group}`).values()) {
    const ties = tied.map(({ tie }) => tie)
    const { by, group: name, kind } = ties[0] as Tie
    // Skip a placement rule that no move within this site can break, such as `together` by site.
    if (kind === 'together' && hosts.every((host) => placeOf(host, by) === placeOf(hosts[0] ?? host, by)))
      continue
    const group: Group = {
      kind,
      group: name,
      by,
      max: Math.min(...ties.map(({ max = 1 }) => max)),
      weight: Math.max(...ties.map(({ weight = Infinity }) => weight)),
      yieldsToFailover: ties.every(
        ({ weight, yieldsToFailover }) => yieldsToFailover || weight !== undefined,
      ),
      members: [],
    }
    for (const { vm } of tied) groups.set(vm, (groups.get(vm) ?? new Set<Group>()).add(group))
  }
  return groups
}

function bundled(vms: readonly SnapshotVm[], groups: ReadonlyMap<SnapshotVm, Set<Group>>): SnapshotVm[][] {
  const bundles = new Map<SnapshotVm, SnapshotVm[]>()
  const firsts = new Map<string, SnapshotVm>()
  for (const [vm, own] of groups)
    for (const { by, group, kind, weight } of own) {
      if (kind !== 'together' || by !== 'host' || weight !== Infinity) continue
      const first = firsts.get(`${vm.host} ${group}`) ?? vm
      firsts.set(`${vm.host} ${group}`, first)
      const joined = [...new Set([first, vm].flatMap((each) => bundles.get(each) ?? each))]
      for (const each of joined) bundles.set(each, joined)
    }
  return vms.map((vm) => bundles.get(vm) ?? [vm]).filter(([first], at) => first === vms[at])
}

export const SIZE_KEYS = ['cpus', 'memoryMiB', 'diskBytes'] as const

const sized = (of: (key: keyof Size) => number): Size => ({
  cpus: of('cpus'),
  memoryMiB: of('memoryMiB'),
  diskBytes: of('diskBytes'),
})

export function total(sizes: readonly Size[]): Size {
  const all = { cpus: 0, memoryMiB: 0, diskBytes: 0 }
  for (const { cpus, diskBytes, memoryMiB } of sizes) {
    all.cpus += cpus
    all.memoryMiB += memoryMiB
    all.diskBytes += diskBytes
  }
  return all
}

export function sum<T>(items: readonly T[], of: (item: T) => number): number {
  let all = 0
  for (const item of items) all += of(item)
  return all
}

/** Sorts items by ascending key. Each key is computed once, and items whose key is Infinity are left out. */
export const ranked = <T>(items: readonly T[], keyOf: (item: T) => number): T[] =>
  items
    .map((item) => ({ item, key: keyOf(item) }))
    .filter(({ key }) => key < Infinity)
    .sort((a, b) => a.key - b.key)
    .map(({ item }) => item)
