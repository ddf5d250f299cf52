/**
 * Builds a simulated mesh from a network that an operator described: complete peers at its sites, its latencies, rates
 * and losses, and its VMs. `form` brings it to the state in which operators leave a mesh: the peers, which have joined
 * before, are up, the VMs run, the voters are chosen, and their timeouts fit the links.
 */
import type { Protection } from '../../node/vm/spec/spec-protection.ts'
import type { Done } from '../../protocols/outcome.ts'
import { Guests } from '../checkers/guests.ts'
import { Cluster, type GroupName } from '../cluster.ts'
import { BASE_IMAGE, baseImages } from '../guest.ts'
import type { SimHost } from '../host.ts'
import { specNamed } from '../operators.ts'
import type { MeshPlan, PlannedVm } from '../plan/mesh-plan.ts'
import { World } from '../world.ts'
import { fitTiming } from './fitted-timing.ts'
import { MEETING_MS, REST_AFTER_MS, WATCH_MS } from '../../protocols/limits.ts'

const RETRY_MS = 250
/**
 * The range of the random time that is added to the mesh's idle time before a fault. It exceeds the periods of the
 * peers' heartbeats, probes and checks of the voters.
 */
const REST_MS_MORE = 2_000
/**
 * The voters count as settled once they have stayed the same for `unchanged`. The leader promotes peers only after it
 * has seen them for some seconds, and one at a time.
 */
const SETTLE_MS = { unchanged: 3_000, max: 60_000 }
/** The time for all voters to receive the Raft timeouts that the leader has proposed, even over a satellite link. */
const FITTED_MS = 2_000
/** A VM whose creation was refused this often does not fit. */
const ATTEMPTS_MAX = 20

/**
 * The longest wait for VMs to become protected. It allows for the first replica over a slow link, and for a witness to
 * get its vote.
 */
const PROTECTED_MS_MAX = 90_000

/** Converts the protection of a planned VM to the `protect` field of a VM spec. */
export function ruleOf({ protect }: PlannedVm): Protection | undefined {
  if (protect === undefined) return undefined
  const { isSynchronous, replicas, rpoMs } = protect
  const rpo =
    rpoMs && (rpoMs < 86_400_000 ? `${Math.round(rpoMs / 1_000)}s` : `${Math.round(rpoMs / 60_000)}m`)
  const times = isSynchronous ? { rpo: '0', ...(rpo && { remoteRpo: rpo }) } : rpo && { rpo }
  return { ...(replicas.length > 0 && { replicas: [...replicas] }), ...times }
}

/** A VM of the plan. `id` is set once the mesh has created the VM. `refused` is the error code if the creation failed. */
export type SceneVm = { readonly plan: PlannedVm; id: string | undefined; refused: string }

/**
 * Returns the name that the site's operator would write into `raft.uplink`: the largest shared uplink without which the
 * site reaches no other site. Returns an empty string if there is no such uplink.
 */
export const uplinkOf = ({ lines }: MeshPlan, site: string): string =>
  lines
    .filter(({ alone, sites }) => alone && sites.length > 1 && sites.includes(site))
    .toSorted((a, b) => b.sites.length - a.sites.length)[0]?.name ?? ''

export class Scene {
  readonly plan: MeshPlan
  readonly world: World
  readonly cluster: Cluster
  readonly vms: readonly SceneVm[]
  /** VMs that an operator has taken by force. They may run twice, and lose writes. */
  readonly forced = new Set<string>()
  /** Hosts that an operator has switched off. */
  readonly switchedOff: SimHost[] = []
  readonly #guests: Guests

  constructor(plan: MeshPlan, seed: number) {
    this.plan = plan
    this.world = new World(seed)
    this.cluster = new Cluster(this.world, {
      sites: plan.sites.map(({ name, peers, cpus, memoryMiB, metered, witness }) => ({
        name,
        peers,
        ...(witness?.site === name && { peers: peers + 1, witnesses: 1 }),
        cpus,
        memoryMiB,
        metered: metered === true,
        uplink: uplinkOf(plan, name),
      })),
      memoryMiB: 0,
      images: baseImages(1, { chunks: 64, dataChunks: 8 }),
      network: { jitter: plan.jitter, loss: 0 },
    })
    for (const host of this.cluster.hosts) host.plug()
    this.#lay()
    this.vms = plan.vms.map((vm) => ({ plan: vm, id: undefined, refused: '' }))
    this.#guests = new Guests(this.cluster, (vm) => this.forced.has(vm))
  }

  /** Applies the plan's rates, latencies and losses to the links between the sites. */
  #lay(): void {
    const { sites, roundTripMs, loss } = this.plan
    const { links } = this.cluster.network
    for (const [a, { name, upMbit, downMbit }] of sites.entries()) {
      links.setUplink(name, upMbit, downMbit)
      for (let b = a + 1; b < sites.length; b++) {
        const other = sites[b]?.name ?? ''
        links.setLatency(name, other, (roundTripMs[a]?.[b] ?? 0) / 2)
        links.setLoss(name, other, loss[a]?.[b] ?? 0)
      }
    }
  }

  /**
   * Advances the simulation by `ms`.
   * @throws Violation when an invariant does not hold after an event.
   */
  run(ms: number): void {
    this.world.run(this.world.nowMs + ms, () => this.#guests.check())
  }

  /**
   * Lets the mesh idle for `ms` plus a random time, so that over many seeds a fault hits every phase of the peers'
   * timers.
   */
  rest(ms: number): void {
    this.run(ms + REST_MS_MORE * this.world.random(`rest ${this.world.nowMs}`)())
  }

  /**
   * Brings the mesh to the state that it has after hours without a command: its leader sends few heartbeats, and few
   * peers are connected.
   */
  fallQuiet(): void {
    this.run(Math.max(REST_AFTER_MS, MEETING_MS + REST_MS_MORE - this.world.nowMs))
    for (const { peer } of this.cluster.hosts) peer?.transport.skipUnusedTime()
    this.run(WATCH_MS * this.world.random('phase of probes')())
  }

  /**
   * Runs the simulation until `holds` returns true, checking every `stepMs`. Returns the elapsed ms, or `undefined`
   * after `maxMs`.
   */
  until(holds: () => boolean, maxMs: number, stepMs = 100): number | undefined {
    const startMs = this.world.nowMs
    while (!holds()) {
      if (this.world.nowMs - startMs >= maxMs) return undefined
      this.run(stepMs)
    }
    return this.world.nowMs - startMs
  }

  /**
   * Starts the peers, creates the VMs, and waits until the voters are chosen and the VMs are protected.
   *
   * @param fitted The groups whose timing is fitted to the links. Each then sends more heartbeats, which slows the
   * simulation.
   */
  form(fitted: readonly GroupName[]): void {
    let isFormed = false
    this.cluster.resume(() => (isFormed = true))
    // Once the mesh has formed, each site imports the image once, even if it has several VMs.
    this.until(() => isFormed, 600_000)
    for (const site of new Set(this.vms.map((vm) => vm.plan.site)))
      this.#retry(Infinity, site, 'image.import', BASE_IMAGE)
    for (const vm of this.vms) this.#create(vm)
    this.until(() => this.vms.every((vm) => vm.refused !== '' || this.runs(vm)), 120_000)
    for (const { name, witness } of this.plan.sites) {
      if (!witness || witness.site === name) continue
      const peer = this.cluster.hostsOf(witness.site)[0]?.terms.id
      this.#retry(ATTEMPTS_MAX, name, 'site.witness', { name, peer })
    }
    this.#settle()
    this.#awaitProtection()
    for (const group of fitted) fitTiming(this.cluster, group)
    this.run(FITTED_MS)
  }

  #settle(): void {
    const startMs = this.world.nowMs
    let known = ''
    let sinceMs = startMs
    while (this.world.nowMs < startMs + SETTLE_MS.max) {
      const leader = this.cluster.leader('mesh')
      const voters = leader && this.cluster.voters('mesh', leader).map(({ terms }) => terms.name)
      const found = voters?.join(' ') ?? ''
      if (found !== known) [known, sinceMs] = [found, this.world.nowMs]
      const isEnough = (voters?.length ?? 0) >= Math.min(3, this.plan.sites.length)
      if (isEnough && this.world.nowMs - sinceMs >= SETTLE_MS.unchanged) return
      this.run(1_000)
    }
  }

  /**
   * Waits until all synchronous copies and first replicas are complete. A VM that cannot be armed for automatic
   * failover only needs its copy in sync.
   */
  #awaitProtection(): void {
    const vms = this.vms.filter(({ id, plan }) => id !== undefined && plan.protect !== undefined)
    const isProtected = ({ id = '', plan: { failover, protect, site } }: SceneVm): boolean => {
      const { copy, safeAt } = this.hostOf(id)?.node?.context.vms.view(id) ?? {}
      const { peers = 0, witness } = this.plan.sites.find(({ name }) => name === site) ?? {}
      if (protect?.replicas.some((name) => name !== site || !protect.isSynchronous) && safeAt === undefined)
        return false
      if (protect?.isSynchronous !== true || peers === 1) return true
      return (
        copy?.state === 'armed' || (copy?.state === 'in-sync' && (!failover || (peers === 2 && !witness)))
      )
    }
    this.until(() => vms.every(isProtected), PROTECTED_MS_MAX, 500)
  }

  switchOff(host: SimHost): void {
    host.cutPower()
    this.switchedOff.push(host)
  }

  runs({ id }: SceneVm): boolean {
    return this.hostOf(id ?? '') !== undefined
  }

  /** Returns the host on which the VM runs. */
  hostOf(id: string): SimHost | undefined {
    return this.cluster.hosts.find(({ hypervisor }) => hypervisor.runningGuests().some(({ vm }) => vm === id))
  }

  /** Sends a request to any ready peer of the site, after waiting until the site has such a peer. */
  ask<T>(site: string, method: string, params: object, done: Done<T>): void {
    const host = this.cluster.hostsOf(site).find(({ node }) => node?.ready() === true)
    if (host === undefined) this.world.after(RETRY_MS, () => this.ask(site, method, params, done))
    else this.cluster.ask(host, method, params, done)
  }

  /** Repeats a request until it succeeds, at most `attempts` times. `done` gets the last outcome. */
  #retry<T>(attempts: number, site: string, method: string, params: object, done?: Done<T>): void {
    this.ask<T>(site, method, params, (outcome) => {
      if (outcome.ok || attempts === 1) done?.(outcome)
      else this.world.after(RETRY_MS, () => this.#retry(attempts - 1, site, method, params, done))
    })
  }

  #create(vm: SceneVm): void {
    const { cpus = 1, failover = 'manual', name, site, memoryMiB } = vm.plan
    const protect = ruleOf(vm.plan)
    const spec = { ...specNamed(name), cpus, memoryMiB, failover, ...(protect && { protect }) }
    const params = { spec, start: true, dryRun: false }
    this.#retry<{ id: string }>(ATTEMPTS_MAX, site, 'vm.create', params, (outcome) => {
      if (outcome.ok) vm.id = outcome.value.id
      else vm.refused = outcome.failure.code
    })
  }
}
