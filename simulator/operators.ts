/**
 * Operators at the CLI of simulated peers. They import images, create, stop, start and move VMs, and record the
 * answers. An answer that leaves the outcome open (a timeout, a lost peer) counts neither as done nor as refused.
 */
import type { Failure } from '../protocols/errors.ts'
import type { Outcome } from '../protocols/outcome.ts'
import type { Cluster } from './cluster.ts'
import { NoLostWrite } from './checkers/no-lost-write.ts'
import { BASE_IMAGE } from './guest.ts'
import type { SimHost } from './host.ts'
import type { Random } from './random.ts'

/** Failures that leave the outcome of the request open. */
const OPEN = new Set<Failure['code']>([
  'TIMEOUT',
  'PEER_UNREACHABLE',
  'PROPOSAL_DROPPED',
  'OUTCOME_UNKNOWN',
  'STOPPING',
  'NO_LEADER',
  'NO_QUORUM',
  'PEER_BUSY',
  'DAEMON_UNREACHABLE',
  'DEFERRED',
])
const POLL_MS = 250

/** Every VM in the committed state of its site's leader, by name. */
type AgreedVms = ReadonlyMap<string, AgreedVm>
type AgreedVm = { readonly id: string; readonly site: string; readonly host: string; readonly wanted: string }

export class Operators {
  readonly #cluster: Cluster
  readonly #writes = new NoLostWrite<AgreedVms>()
  readonly #moment: (name: string) => void
  readonly #dice: Random
  /** The site where each VM was created, and whether the VM has left it. */
  readonly #origin = new Map<string, { site: string; left: boolean }>()
  #created = 0
  #moved = 0
  #refused = 0

  constructor(cluster: Cluster, moment: (name: string) => void) {
    this.#cluster = cluster
    this.#moment = moment
    this.#dice = cluster.world.random('operators')
  }

  counts(): Record<string, number> {
    return { created: this.#created, moved: this.#moved, refused: this.#refused }
  }

  running(): number {
    return this.#cluster.hosts.reduce((sum, { hypervisor }) => sum + hypervisor.runningGuests().length, 0)
  }

  /**
   * Returns the VMs in the committed states of all site leaders. If the logs of two sites have a VM, the record with
   * the newer home epoch counts.
   */
  agreed(): AgreedVms {
    const all = new Map<string, AgreedVm & { home: number }>()
    for (const { node, terms } of this.#leaders()) {
      for (const vm of Object.values(node?.context.agreement.site.state.vms ?? {})) {
        const host = this.#cluster.hosts.find((each) => each.terms.id === vm.host)?.terms.name ?? vm.host
        const known = all.get(vm.name)
        if (known !== undefined && known.home > vm.epoch[1]) continue
        all.set(vm.name, { id: vm.id, site: terms.site, host, wanted: vm.wanted, home: vm.epoch[1] })
      }
    }
    return all
  }

  /** @throws Violation when an acknowledged write is lost. */
  checkWrites(): void {
    this.#writes.check('vms', 'the mesh', this.agreed())
  }

  importImage(site: string): void {
    const host = this.#readyHost(site)
    if (host === undefined) return this.#retry(() => this.importImage(site))
    this.#cluster.ask(host, 'image.import', BASE_IMAGE, (outcome) => {
      if (!outcome.ok && OPEN.has(outcome.failure.code)) this.#retry(() => this.importImage(site))
    })
  }

  createVm(name: string, site = this.#dice.pick(this.#cluster.hosts).terms.site): void {
    this.#create(
      name,
      site,
      this.#writes.asked({
        group: 'vms',
        subject: name,
        what: `create ${name}`,
        holds: (all) => all.has(name),
      }),
    )
  }

  #create(name: string, site: string, answered: (acknowledged: boolean) => void): void {
    const host = this.#readyHost(site)
    const again = (): void => this.#retry(() => this.#create(name, site, answered))
    if (host === undefined) return again()
    const spec = { ...SPEC, name, memoryMiB: 256 + this.#dice.below(4) * 256 }
    this.#cluster.ask<{ id: string }>(host, 'vm.create', { spec, start: true, dryRun: false }, (outcome) => {
      if (!outcome.ok && outcome.failure.code === 'NOT_FOUND') this.importImage(site)
      // The name is taken because an earlier answer was lost: the VM exists.
      if (!outcome.ok && outcome.failure.code !== 'NAME_TAKEN') return again()
      answered(true)
      this.#created++
      this.#origin.set(name, { site, left: false })
    })
  }

  /**
   * Works in a site that is cut off. It stops, starts and moves VMs inside the site, and asks for a move to another
   * site, which must be refused quickly.
   */
  workAlone(site: string): void {
    const here = [...this.agreed()].filter(([, vm]) => vm.site === site)
    const [first, second, third] = this.#dice.shuffle(here).map(([name]) => name)
    if (first !== undefined) {
      this.#want(site, first, 'stopped', () => {
        this.#moment('stopped while cut off')
        this.#want(site, first, 'running', () => this.#moment('started while cut off'))
      })
    }
    if (second !== undefined) {
      const from = this.agreed().get(second)?.host
      const to = this.#cluster.hostsOf(site).find(({ terms, running }) => terms.name !== from && running)
      if (to !== undefined)
        this.#move(second, to.terms.name, site, () => this.#moment('moved inside a cut-off site'))
    }
    if (third !== undefined) {
      const askedMs = this.#cluster.world.nowMs
      const elsewhere = this.#cluster.hosts.find(({ terms }) => terms.site !== site)?.terms.site ?? ''
      this.#move(
        third,
        elsewhere,
        site,
        () => {},
        () => {
          if (this.#cluster.world.nowMs - askedMs < 4_000)
            this.#moment('move between sites refused while cut off')
        },
      )
    }
  }

  /** Moves a VM of one of these sites to another of them. */
  moveBetweenSites(sites: readonly string[]): void {
    const movable = [...this.agreed()].filter(([, vm]) => sites.includes(vm.site) && vm.wanted === 'running')
    if (movable.length === 0 || sites.length < 2) return
    const [name, vm] = this.#dice.pick(movable)
    const origin = this.#origin.get(name)
    const home =
      origin?.left === true && sites.includes(origin.site) && this.#dice.chance(0.5) ? origin.site : undefined
    const to = home ?? this.#dice.pick(sites.filter((site) => site !== vm.site))
    if (to === vm.site) return
    this.#move(name, to, vm.site, () => {
      this.#moment('moved between sites')
      if (origin === undefined) return
      if (origin.left && to === origin.site) this.#moment('moved back')
      origin.left = to !== origin.site
    })
  }

  /** Stops a running VM of that site, or starts a stopped one. */
  toggleVm(site: string): void {
    const here = [...this.agreed()].filter(([, vm]) => vm.site === site)
    if (here.length === 0) return
    const [name, vm] = this.#dice.pick(here)
    this.#want(site, name, vm.wanted === 'running' ? 'stopped' : 'running', () => {})
  }

  /** Deletes a VM at its current site, if the VM exists. */
  deleteVm(name: string, deleted: () => void): void {
    const site = this.agreed().get(name)?.site
    const host = site === undefined ? undefined : this.#readyHost(site)
    if (host === undefined) return
    const answered = this.#writes.asked({
      group: 'vms',
      subject: name,
      what: `delete ${name}`,
      holds: (all) => !all.has(name),
    })
    this.#cluster.ask(host, 'vm.delete', { name }, (outcome) => {
      if (outcome.ok) deleted()
      if (outcome.ok || !OPEN.has(outcome.failure.code)) answered(outcome.ok)
    })
  }

  /** Moves a VM to another host of its site. */
  moveInside(site: string): void {
    const movable = [...this.agreed()].filter(([, vm]) => vm.site === site && vm.wanted === 'running')
    if (movable.length === 0) return
    const [name, vm] = this.#dice.pick(movable)
    const others = this.#cluster.hostsOf(site).filter(({ terms }) => terms.name !== vm.host)
    if (others.length > 0)
      this.#move(name, this.#dice.pick(others).terms.name, site, () => this.#moment('moved inside a site'))
  }

  /** Moves every VM of a host to others of its site, so that moves are in progress when a fault strikes the host. */
  evacuate(host: SimHost): void {
    const { name: from, site } = host.terms
    const others = this.#cluster.hostsOf(site).filter((each) => each !== host)
    for (const [name, vm] of this.agreed()) {
      if (vm.host !== from || vm.wanted !== 'running' || others.length === 0) continue
      this.#move(name, this.#dice.pick(others).terms.name, site, () => this.#moment('moved inside a site'))
    }
  }

  /** Cancels all running jobs. */
  cancelAll(): void {
    for (const host of this.#cluster.hosts) {
      for (const { id, state } of host.node?.context.jobs.list() ?? [])
        if (state === 'running') this.#cluster.ask(host, 'job.cancel', { name: id })
    }
  }

  /** Hosts with a running job. */
  busyHosts(): SimHost[] {
    return this.#cluster.hosts.filter(
      ({ node }) => node?.context.jobs.list().some(({ state }) => state === 'running') ?? false,
    )
  }

  #move(name: string, to: string, site: string, moved: () => void, refused: () => void = () => {}): void {
    const host = this.#readyHost(site)
    if (host === undefined) return
    const not = (): void => {
      this.#refused++
      this.#moment('move cancelled or refused')
      refused()
    }
    this.#cluster.ask<{ job: string }>(host, 'vm.move', { name, to, mode: 'auto' }, (outcome) => {
      if (!outcome.ok) return not()
      this.#cluster.awaitJob(outcome.value.job, POLL_MS, (hasSucceeded) => {
        if (!hasSucceeded) return not()
        this.#moved++
        moved()
      })
    })
  }

  #want(site: string, name: string, wanted: 'running' | 'stopped', done: () => void): void {
    const host = this.#readyHost(site)
    if (host === undefined) return
    const answered = this.#writes.asked({
      group: 'vms',
      subject: `${name} wanted`,
      what: `${name} ${wanted}`,
      // A missing VM passes this check, because its creation and deletion are checked as separate writes.
      holds: (all) => !all.has(name) || all.get(name)?.wanted === wanted,
    })
    const method = wanted === 'running' ? 'vm.start' : 'vm.stop'
    const params = wanted === 'running' ? { name } : { name, kill: false }
    this.#cluster.ask(host, method, params, (outcome) => {
      reportWanted(outcome, answered)
      if (outcome.ok) done()
    })
  }

  /** Returns the leader of each site. If two peers claim to lead, the peer with the newer term counts. */
  #leaders(): SimHost[] {
    const leaders = new Map<string, { host: SimHost; term: number }>()
    for (const host of this.#cluster.hosts) {
      const group = host.node?.context.agreement.site
      if (group?.role !== 'leader') continue
      const { term } = group.status()
      if (term > (leaders.get(host.terms.site)?.term ?? -1)) leaders.set(host.terms.site, { host, term })
    }
    return [...leaders.values()].map(({ host }) => host)
  }

  #readyHost(site: string): SimHost | undefined {
    const here = this.#cluster.hostsOf(site).filter(({ node }) => node?.ready() === true)
    return here.length === 0 ? undefined : this.#dice.pick(here)
  }

  #retry(run: () => void): void {
    this.#cluster.world.after(POLL_MS, run)
  }
}

/** Reports whether a start or stop was acknowledged, unless its outcome leaves that open. */
export function reportWanted(outcome: Outcome<unknown>, answered: (acknowledged: boolean) => void): void {
  if (outcome.ok || outcome.failure.code === 'DEFERRED') answered(true)
  // A HYPERVISOR failure is not a refusal: the wanted state was committed, and the VM only failed to reach it in time.
  else if (!OPEN.has(outcome.failure.code) && outcome.failure.code !== 'HYPERVISOR') answered(false)
}

/** The spec of a VM with that name. */
export const specNamed = (name: string): object => ({ ...SPEC, name, memoryMiB: 256 })

const SPEC = {
  version: 1,
  cpus: 1,
  cpuModel: 'qemu64',
  firmware: 'bios',
  disks: [{ image: 'base' }],
  nics: [],
  autostart: true,
  dependsOn: [],
  labels: {},
  policy: 'autonomous',
  failover: 'manual',
}
