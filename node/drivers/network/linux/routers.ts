/** All routers of a host on Linux. One pass at a time makes them match their plans: after a change, and every few seconds for repairs. */
import { chmodSync, existsSync, mkdirSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { GodwitError } from '../../../../protocols/errors.ts'
import type { VmId } from '../../../../protocols/ids.ts'
import { whyMalformed } from '../render/plan-check.ts'
import { VETH } from '../render/wiring.ts'
import type { RouterFault, RouterPlan } from '../router.ts'
import type { CardPath } from '../taps.ts'
import { hostFirewalls, passDocker } from './host-firewalls.ts'
import { Forwarding, hostDevices } from './host-network.ts'
import { whyNoRouters } from './needs.ts'
import { run, setupFailure } from './programs.ts'
import { LinuxRouter, type RouterTerms } from './router.ts'

/**
 * The interval of the passes that check and repair this host's routers. A pass that finds nothing wrong only reads
 * /proc.
 */
const REPAIR_MS = 2_000
/** The interval of checks for nftables tables that the host's firewall has flushed. Each check starts a program. */
const TABLES_MS = 10_000
/** The interval for reading all firewall rules of the host, which may be many thousands. */
const FIREWALLS_MS = 60_000

export class LinuxRouters {
  readonly routers = new Map<string, LinuxRouter>()
  readonly #terms: RouterTerms
  readonly #forwarding: Forwarding
  #faults: readonly { readonly network: string; readonly error: Error }[] = []
  #malformed: readonly { readonly network: string; readonly error: Error }[] = []
  #running: Promise<void> = Promise.resolve()
  #next: Promise<void> | undefined
  #timer: NodeJS.Timeout | undefined
  #tablesMs = -Infinity
  #firewalls = { atMs: -Infinity, whys: [] as readonly string[] }
  #isClosed = false
  #sparesGuests = true

  constructor(terms: RouterTerms) {
    this.#terms = terms
    this.#forwarding = new Forwarding(join(terms.folder, 'forwarding'))
    const found = existsSync(terms.folder) ? readdirSync(terms.folder, { withFileTypes: true }) : []
    for (const each of found) if (each.isDirectory()) this.#routerOf(each.name)
  }

  /**
   * Applies each router's desired configuration (its plan), and removes routers without a plan. A router whose new plan
   * is malformed keeps its previous plan.
   */
  async apply(plans: readonly RouterPlan[]): Promise<void> {
    for (const [id, router] of this.routers) if (!plans.some((plan) => plan.id === id)) router.want(undefined)
    this.#malformed = plans.flatMap((plan) => {
      const why = whyMalformed(plan)
      if (why !== undefined) return [{ network: plan.name, error: setupFailure('ip', why) }]
      this.#routerOf(plan.id).want(plan)
      return []
    })
    await this.#pass()
    const [fault] = [...this.#malformed, ...this.#faults]
    if (fault !== undefined) throw fault.error
  }

  removeAll(): Promise<void> {
    this.#sparesGuests = false
    return this.apply([])
  }

  faults(): RouterFault[] {
    const failed = [...this.#malformed, ...this.#faults].map(({ error, network }) => ({
      network,
      why: error.message,
    }))
    const network = this.routers.values().find(({ plan }) => plan)?.plan?.name
    const dropped = this.#firewalls.whys.flatMap((why) =>
      network === undefined ? [] : { network, why, isFirewall: true },
    )
    return [...failed, ...dropped].map((fault) => ({ ...fault, why: fault.why.slice(0, 380) }))
  }

  /**
   * Sets up the device for a VM's NIC, and returns its router. Returns undefined while no router has that NIC in its
   * plan (its desired configuration).
   */
  async serving(vm: VmId, network: string, isVeth: boolean): Promise<LinuxRouter | undefined> {
    const router = this.routers
      .values()
      .find(({ plan }) => plan?.name === network && plan.cards.some((card) => card.vm === vm))
    if (router === undefined) return undefined
    router.prepare(vm, isVeth)
    await this.#pass()
    const tap = router.tapOf(vm)
    const fault = this.#faults.find((each) => each.network === network)
    if (tap === undefined && fault !== undefined) throw fault.error
    return router
  }

  pathsTo(vm: VmId): CardPath[] {
    return [...this.routers.values()].flatMap(
      ({ plan, wiring }) =>
        plan?.cards
          .filter((card) => card.vm === vm)
          .map(({ address }) => ({ address, network: plan.name, localAddress: wiring.dialer })) ?? [],
    )
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await this.#running
    clearTimeout(this.#timer)
    for (const router of this.routers.values()) router.close()
  }

  #routerOf(id: string): LinuxRouter {
    const taken = [...this.routers.values()].map(({ wiring }) => wiring.host)
    const published = () => [...this.routers.values()].flatMap(({ plan }) => plan?.entry?.ports ?? [])
    const router =
      this.routers.get(id) ?? new LinuxRouter(id, this.#terms, taken, () => void this.#pass(), published)
    this.routers.set(id, router)
    return router
  }

  /** Schedules a pass over all routers. Resolves when a pass that began after this call has ended. */
  #pass(): Promise<void> {
    return (this.#next ??= this.#running =
      this.#running.then(async () => {
        this.#next = undefined
        clearTimeout(this.#timer)
        if (this.#isClosed) return
        await this.#converge()
        if (this.routers.size > 0 || existsSync(this.#terms.folder))
          this.#timer = setTimeout(() => void this.#pass(), REPAIR_MS).unref()
      }))
  }

  async #converge(): Promise<void> {
    const faults: { network: string; error: Error }[] = []
    let prepared: Promise<string | undefined> | undefined
    for (const [id, router] of this.routers) {
      const { plan } = router
      try {
        if (plan !== undefined) await router.converge(plan, await (prepared ??= this.#prepareHost()))
        else if ((await router.remove(this.#sparesGuests)) && router.plan === undefined)
          this.routers.delete(id)
      } catch (error) {
        faults.push({ network: plan?.name ?? id, error: error as Error })
      }
    }
    try {
      if (this.routers.size === 0 && existsSync(this.#terms.folder) && (await this.#forwarding.restore())) {
        if (!hostDevices().some((name) => VETH.test(name))) await passDocker(false, await hostTables())
        rmSync(this.#terms.folder, { recursive: true, force: true })
        this.#tablesMs = this.#firewalls.atMs = -Infinity
      }
    } catch (error) {
      faults.push({ network: 'its last network', error: error as Error })
    }
    this.#faults = faults
  }

  /**
   * Prepares the host's folder, forwarding and firewall for routers.
   * @returns The list of the host's nftables tables, if checking them is due.
   */
  async #prepareHost(): Promise<string | undefined> {
    const { folder } = this.#terms
    if (!existsSync(folder)) {
      const lack = whyNoRouters()
      if (lack !== undefined) throw new GodwitError(lack)
      mkdirSync(folder, { recursive: true })
      chmodSync(folder, 0o711)
    }
    const isDue = performance.now() - this.#tablesMs > TABLES_MS
    if (isDue) this.#tablesMs = performance.now()
    const tables = isDue ? await hostTables() : undefined
    await this.#forwarding.turnOn(tables)
    if (tables !== undefined) await this.#meetFirewalls(tables)
    return tables
  }

  /**
   * Adds the rules for Docker, and looks for firewalls that drop the routers' packets. It never fails, because a rule
   * that cannot be added shows up as such a firewall.
   */
  async #meetFirewalls(tables: string): Promise<void> {
    await passDocker(true, tables).catch(() => {})
    const { atMs, whys } = this.#firewalls
    if (whys.length === 0 && performance.now() - atMs < FIREWALLS_MS) return
    const found = await hostFirewalls().catch(() => [])
    this.#firewalls = {
      atMs: performance.now(),
      whys: found.map(
        ({ drops, name, next }) => `its firewall, ${name}, drops ${drops}; this lets them pass: ${next}`,
      ),
    }
  }
}

const hostTables = (): Promise<string> => run('nft', ['list', 'tables', 'ip'])
