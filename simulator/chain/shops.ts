/**
 * The hosts of a simulated chain of shops, and the ground truth about them: their guests, their disks and the logs of
 * their sites.
 */
import type { SiteState, SiteVm } from '../../node/state/site.ts'
import { fleetOfVm } from '../../node/state/fleets/site-fleets.ts'
import { CPU_LEVELS } from '../../node/vm/cpu-levels.ts'
import type { VmSpec } from '../../node/vm/spec/spec.ts'
import { specOf } from '../../node/vm/spec/stored-spec.ts'
import { compareEpochs, type Epoch } from '../../protocols/epoch.ts'
import { Cluster } from '../cluster.ts'
import { simGuestImage } from '../guest.ts'
import type { SimHost } from '../host.ts'
import { realKeys } from '../peer-keys.ts'
import { type Defect, SimUpgrades } from '../upgrades.ts'
import type { World } from '../world.ts'

export const OFFICE = 'office'
export const FLEET = 'till'
/** The folders for backup repositories, which all hosts have mounted. */
export const PLACES = ['/nas', '/usb']
/**
 * The images that every host can import. Guests of `broken` fail every check, and the `app` images are container
 * images.
 */
const FILES = [
  'base',
  'disc',
  'extra',
  'rare',
  'system-1',
  'system-2',
  'system-3',
  'broken',
  'kernel-x86-64',
  'app-1',
  'app-2',
  'godwit-2',
  'godwit-exits',
]
export const sourceOf = (image: string): string =>
  image.startsWith('app') ? `docker://registry.example/${image}:1` : `/${image}`
/**
 * The names of the sites that are shops of the simulated retail chain. They have three, two and one hosts, and a larger
 * chain repeats this pattern.
 */
const SHOPS = ['harbour', 'hill', 'cove']
/** In one seed of this many, the smallest of the simulated shops (branch sites) has a metered uplink. */
const METERED_EVERY = 7
const CHUNK_BYTES = 4_096

/** A VM as the log of its site has it. `address` is `site/name`. */
export type Vm = {
  readonly id: string
  readonly address: string
  readonly site: string
  readonly host: SimHost
  readonly formerHost: SimHost | undefined
  readonly spec: VmSpec
  readonly record: SiteVm
  /** Whether a fleet manages the VM, even if the VM was renamed. */
  readonly isOfFleet: boolean
}

/** A running guest. `life` is a different object after each boot and each move. */
export type Guest = {
  readonly vm: string
  readonly host: SimHost
  readonly epoch: Epoch
  readonly spec: VmSpec
  readonly life: { readonly waiting?: { readonly isBoot: boolean } | undefined }
  readonly isPaused: boolean
}

/**
 * The intervals from which each host draws how often it merges a disk or a copy. With the shortest, it merges between
 * most commands. With the longest, some VMs move before their first merge.
 */
const MERGES_MS = [10_000, 10_000, 30_000, 90_000]

export class Shops {
  readonly world: World
  readonly cluster: Cluster
  readonly sites: readonly string[]
  /** The hosts that a fault has made unreachable, each with the time at which the fault began. */
  readonly away = new Map<SimHost, number>()
  /** Hosts that never return. */
  readonly dead = new Set<SimHost>()
  /** The paths between two sites that are broken, each as a host of one site and the name of the other site. */
  readonly brokenPaths = new Map<SimHost, string>()
  /** The dead hosts that a thief has, and whether their owner knows that before sending a spare. */
  readonly stolen = new Map<SimHost, 'noticed' | 'unnoticed'>()
  /** Sites whose log an operator has recovered or restored, so that it may lack what was committed. */
  readonly recovered = new Set<string>()
  /** When each host last woke from a suspend. */
  readonly wokeMs = new Map<SimHost, number>()
  /** When each VM last ran beside a twin on a host whose peer had only just started. Such a host may stop the VM. */
  readonly bootedBesideTwin = new Map<string, number>()
  /**
   * Whether the simulated shops (branch sites) have limited rights, so that only the site `office` is trusted. This is
   * so in half of the seeds.
   */
  readonly areLimited: boolean
  /**
   * Every role that an operator has tried to grant to a limited site, as that site's name, a space, and the name of the
   * site that it may command.
   */
  readonly grants = new Set<string>()
  readonly #logs = new Map<string, { generation: number; index: number; state: SiteState; vms: Vm[] }>()
  readonly #defects: ReadonlyMap<string, Defect>
  #vms = new Map<string, Vm>()

  constructor(world: World, shops: number) {
    const sites = [{ name: OFFICE, peers: 1, metered: false }]
    for (let at = 0; at < shops; at++)
      sites.push({
        name: `${SHOPS[at % 3]}${at < 3 ? '' : Math.floor(at / 3)}`,
        peers: 3 - (at % 3),
        metered: at === 2 && world.seed % METERED_EVERY === 0,
      })
    const size = { bytes: 8 * CHUNK_BYTES, chunkBytes: CHUNK_BYTES, dataChunks: 1 }
    const images = new Map(
      FILES.map((name, seed) => [
        sourceOf(name),
        simGuestImage({ ...size, seed, isBroken: name === 'broken' }),
      ]),
    )
    this.world = world
    this.areLimited = world.seed % 2 === 0
    this.sites = sites.map(({ name }) => name)
    this.cluster = new Cluster(world, { sites, cpus: 64, memoryMiB: 65_536, images, keysOf: realKeys })
    this.#defects = new Map([[images.get('/godwit-exits')?.manifest.image ?? '', 'exits']])
    for (const host of this.cluster.hosts) this.#equip(host)
  }

  /** Adds a new host to the site of the given host. The new host has not joined the mesh yet. */
  unbox({ terms }: SimHost): SimHost {
    const name = `${terms.site}-${this.cluster.hostsOf(terms.site).length + 1}`
    const host = this.cluster.add({ ...terms, name, ...realKeys(name) })
    this.#equip(host)
    return host
  }

  #equip(host: SimHost): void {
    // A site's third host has no bridge, so that not every host can start every VM.
    const bridges = host.terms.name.endsWith('-3') ? [] : ['br0']
    const hardware = ['x86-64', 'arm64', 'arm64-uefi', 'tpm', 'secure-boot', 'virtiofs']
    const offers = Object.entries({ media: 'folder', gpu: 'render', stick: 'serial' }).map(
      ([name, kind]) => ({ name, kind, path: `/${name}`, projects: ['*'] }),
    )
    host.abilities = {
      arch: 'x86_64',
      machines: [1, 2, 3, 4, 5],
      uefi: true,
      v2: true,
      cpuLevels: [...CPU_LEVELS.keys()],
      hardware,
      bridges,
      vlans: bridges,
      folders: bridges.length > 0 ? ['media'] : [],
      offers: bridges.length > 0 ? offers : [],
      lan: { isBridge: bridges.length > 0, projects: ['*'] },
    }
    host.disks.shelf.pool = host.terms.name.endsWith('-3') ? undefined : 'bulk'
    host.disks.shelf.mergeMs = this.world.random(`merges of ${host.terms.name}`).pick(MERGES_MS)
    host.failsOnBug = false
    host.upgrades = new SimUpgrades(this.world, this.cluster, host, this.#defects)
    host.devices['printer'] = 'usb:04b8:0202'
    if (host.terms.metered === true) host.budget = { bytes: 2 ** 50, day: 1 }
  }

  /** Returns the running hosts, on which an operator can type commands. */
  up(site?: string): SimHost[] {
    const hosts = site === undefined ? this.cluster.hosts : this.cluster.hostsOf(site)
    return hosts.filter(({ power, running }) => running && !power.isOff)
  }

  /** Whether a command that is typed at that host may change the VMs of a site. */
  mayCommand({ terms }: SimHost, site: string): boolean {
    return !this.areLimited || [OFFICE, site].includes(terms.site) || this.grants.has(`${terms.site} ${site}`)
  }

  hostOf(id: string | undefined): SimHost | undefined {
    return this.cluster.hosts.find(({ terms }) => terms.id === id)
  }

  /** Returns the newest state of a site's log that any of its hosts has had. */
  stateOf(site: string): SiteState | undefined {
    this.#readLogs()
    return this.#logs.get(site)?.state
  }

  /**
   * Returns all VMs by id. The same map is returned until a site's log changes. If the logs of two sites have a VM, the
   * record with the higher epoch counts.
   */
  vms(): ReadonlyMap<string, Vm> {
    this.#readLogs()
    return this.#vms
  }

  vmAt(address: string): Vm | undefined {
    return this.vms()
      .values()
      .find((vm) => vm.address === address)
  }

  /** The guests that run, whatever the peers believe. */
  guests(): Guest[] {
    return this.cluster.hosts.flatMap((host) =>
      host.hypervisor.runningGuests().flatMap(({ epoch, vm }) => {
        const life = host.hypervisor.host.guests.get(vm)
        if (life === undefined) return []
        return { vm, host, epoch, spec: life.machine.spec, life, isPaused: life.paused !== undefined }
      }),
    )
  }

  guestOf({ host, id }: Vm): Guest | undefined {
    return this.guests().find((guest) => guest.vm === id && guest.host === host)
  }

  /** Forgets the log of a site that has no host left. */
  close(site: string): void {
    this.#logs.delete(site)
    this.#vms = new Map([...this.#vms].filter(([, vm]) => vm.site !== site))
  }

  #readLogs(): void {
    let hasChanged = false
    for (const { node, terms } of this.cluster.hosts) {
      if (node === undefined) continue
      const { site } = terms
      const { appliedIndex: index, generation, role, state } = node.context.agreement.site
      const known = this.#logs.get(site)
      // A forced failover recovers the log too, if the site has no majority.
      if (known !== undefined && generation > known.generation) this.recovered.add(site)
      // Another generation of the site's log, which a recovery starts, counts only once most of the site's hosts follow
      // it, because the higher of two rival generations does not always win.
      const isNewer =
        known?.generation === generation
          ? index > known.index
          : role === 'leader' && this.#isFollowed(site, generation)
      if (!isNewer) continue
      const vms = Object.values(state.vms).map((record) => {
        const host = this.hostOf(record.host) as SimHost
        const last = this.#vms.get(record.id)
        return {
          id: record.id,
          address: `${site}/${record.name}`,
          site,
          host,
          formerHost: last?.host === host ? last.formerHost : last?.host,
          spec: specOf(record),
          isOfFleet: fleetOfVm(state, record.id) !== undefined,
          record: { ...record },
        }
      })
      this.#logs.set(site, { generation, index, state, vms })
      hasChanged = true
    }
    if (!hasChanged) return
    const all = [...this.#logs.values()].flatMap(({ vms }) => vms)
    this.#vms = new Map(
      all.toSorted((a, b) => compareEpochs(a.record.epoch, b.record.epoch)).map((vm) => [vm.id, vm]),
    )
  }

  #isFollowed(site: string, generation: number): boolean {
    const hosts = this.up(site)
    return (
      2 * hosts.filter(({ node }) => node?.context.agreement.site.generation === generation).length >
      hosts.length
    )
  }
}
