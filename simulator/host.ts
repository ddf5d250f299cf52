/**
 * A simulated host: the state on its disks, which outlives its peer, and the peer that runs on it, if any. The peer is
 * the product's own (`Node`), on fakes of its ports.
 */
import { wallTimeIn } from '../node/base/config/wall-time.ts'
import type { AlertTarget } from '../node/observation/alerts/target.ts'
import type { Life as GuestLife } from '../node/vm/boot-trial.ts'
import type { MarkPort } from '../node/cluster/data-folder/binding.ts'
import { confirmOps, vmsToConfirm } from '../node/cluster/data-folder/unconfirmed-vms.ts'
import type { FoundMark } from '../node/cluster/data-folder/binding-check.ts'
import { replacement } from '../node/cluster/data-folder/replace.ts'
import { Node } from '../node/compose.ts'
import type { SealingKeys } from '../node/reconcile/host-secrets.ts'
import type { Ports } from '../node/ports.ts'
import { GuestAccess } from '../node/drivers/guest-access/guest-access.ts'
import { MovedLogs } from '../node/drivers/guest-access/moved-logs.ts'
import {
  meshStateIn,
  newestLog,
  type SurvivingLog,
  survivingLog,
  logOfSnapshot,
  newGeneration,
} from '../node/cluster/data-folder/recover.ts'
import type { HostFacts } from '../node/observation/history/host-facts.ts'
import { forwardsOf, type Listener } from '../node/vm/forwards.ts'
import { printGeneration } from '../protocols/epoch.ts'
import type { Engine } from '../protocols/move/messages.ts'
import { ok, failed, type Outcome } from '../protocols/outcome.ts'
import type { Abilities, FailedCheck } from '../protocols/telemetry/messages.ts'
import { withSum } from '../storage/checksums.ts'
import { key } from '../storage/keyspace.ts'
import { type Pair, withChanges } from '../storage/sorted-records.ts'
import { recoverOwner } from '../storage/raft-log.ts'
import { bindingIn, type Facts, type Identity, knownPeer, type Position } from '../storage/records.ts'
import { decodeSnapshotFile } from '../storage/snapshot-file.ts'
import type { Op } from '../storage/store.ts'
import { SimChunkStore, SimManifestStore } from './chunk-store.ts'
import { SimDisks } from './disks.ts'
import { simContainers, simDriver } from './driver.ts'
import type { SimGuestImage } from './guest.ts'
import { SimHypervisor } from './hypervisor.ts'
import { eventLog } from '../node/base/events/event-log.ts'
import { type Log, silentLog } from '../node/base/log.ts'
import { SimJournal } from './journal.ts'
import { type Life, WALL_START_MS } from './peer-process.ts'
import type { SimNetwork, SimPeer } from './network/network.ts'
import { sharedBytes } from './shared-values.ts'
import { simStrangers } from './network/strangers.ts'
import { SimStore } from './store.ts'
import { nothingOutside } from './no-gateway.ts'
import { SimTunnelDevices } from './network/tunnel-devices.ts'
import { simSealingKeys, SimUserData } from './user-data.ts'
import type { World } from './world.ts'
import type { Driver } from '../node/drivers/driver.ts'
import { Drivers } from '../node/drivers/drivers.ts'
import { ifUndamaged } from '../node/cluster/raft/open-log.ts'
import { SimPairing } from './pairing.ts'
import { SimPower } from './power-switch.ts'
import { SimBackups } from './backups.ts'
import type { KnownPlace, SimPlaces } from './places.ts'
import { whyUnfit } from './start-checks.ts'
import { simImageFiles } from './image-files.ts'
import { SimRouters } from './network/routers.ts'
import { loadAtOnce } from './features.ts'
import type { SimUpgrades } from './upgrades.ts'

/** The time to write and sync the mark, a small file outside the data folder that reveals a restored or copied folder. */
const MARK_MS = 3
/** The CPU time that a peer needs before it gets to a timer or message: mostly little, and now and then much. */
const WORK = { usualMs: 3, longMs: 200, longShare: 0.01 }

export type HostTerms = {
  readonly id: string
  readonly name: string
  readonly site: string
  readonly cpus: number
  readonly memoryMiB: number
  readonly diskBytes: number
  readonly noVote?: boolean
  readonly uplink?: string
  readonly metered?: boolean
  /** The first value of `SimHost.levelMax`. */
  readonly levelMax?: number
  /** The keys for sealing secrets, for a host whose peer id contains a real key. */
  readonly sealing?: SealingKeys
}

/** The records of known peers as `init` and `join` write them. */
export const knownPeers = (
  peers: readonly { readonly id: string; readonly addresses: readonly string[] }[],
): readonly Pair[] =>
  peers.map(({ id, addresses }) => {
    const at = key('peer', id)
    return [at, withSum(at, knownPeer.encode({ id, addresses: [...addresses] }))]
  })

export class SimHost {
  readonly terms: HostTerms
  /** Set once init or join has bound the host to a mesh. */
  identity: Identity | undefined
  node: Node | undefined
  /** Whether the peer has finished starting, which is when a real peer opens its control socket. */
  isServing = false
  /** The `signers` of the host's configuration. */
  readonly signers: string[] = []
  /** `raft.levelMax` from the peer's next start on. A peer with less than the baseline stands for an older release. */
  levelMax: number | undefined
  /** The version of godwit that the peer reports from its next start on. */
  version = 'sim'
  readonly devices: Record<string, string> = {}
  budget: { readonly bytes: number; readonly day: number } | undefined
  peer: SimPeer | undefined
  hypervisor: SimHypervisor
  store: SimStore
  chunks: SimChunkStore
  manifests: SimManifestStore
  disks: SimDisks
  readonly tunnels: SimTunnelDevices
  readonly pairing: SimPairing
  readonly power: SimPower
  readonly routers = new SimRouters()
  /** User data of the host's VMs, by VM id. */
  readonly userData = new Map<string, string>()
  /** Files that `raft snapshot save` wrote here, by path. */
  readonly snapshots = new Map<string, Uint8Array>()
  readonly #world: World
  readonly #network: SimNetwork
  /** Image files on this host's file system, by path. */
  readonly #images: Map<string, SimGuestImage>
  /** The hypervisor and its version, as this host's peer reports them to other peers. */
  engine: Engine = { driver: 'sim', version: '10.0' }
  /** The hardware and features that the host offers to guests. Undefined means those of the first release. */
  abilities: Abilities | undefined
  /** Bridges that exist, and that guests are not allowed to join. */
  closedBridges: readonly string[] = []
  /** Checks (node/drivers/guest-access/checks.ts) that fail in guests on this host. */
  readonly failing = new Set<string>()
  /** Where the peer sends alerts, from its next start on. */
  alertTargets: readonly AlertTarget[] | undefined
  /** Stands for the web server of each URL that the peer calls. */
  onCall: (url: string) => Outcome<void> = () => ok(undefined)
  /** What a look at a running guest of this host finds. */
  lifeOf: (vm: string) => Partial<GuestLife> = () => ({ sign: 'agent' })
  /** The host's support for upgrades, or undefined if its configuration has no `upgrade.signers`. */
  upgrades: SimUpgrades | undefined
  /** The hardware checks that fail on this host. */
  failedChecks: FailedCheck[] = []
  /** Builds the drivers at each start of the peer. A test may replace this function to add drivers. */
  driversOf = (qemu: Driver): Drivers => new Drivers({ qemu, container: simContainers(qemu) })
  journal: SimJournal
  /** The drift of the host's clock, which applies from the next start of its peer. With 0.1, the clock runs 10 % fast. */
  drift = 0
  /** Ports on which other programs of this host listen. */
  readonly listeners: Listener[] = []
  /** The log lines in which this host's peer has reported a bug. */
  readonly bugs: string[] = []
  /** A bug ends the simulation although the peer survives it, unless a test turns this off and reads `bugs` itself. */
  failsOnBug = true
  readonly log: Log = {
    ...silentLog,
    warn: (fields, text) => this.log.error(fields, text),
    error: (fields, text) => {
      if (!/\bbug\b/.test(text)) return
      const line = `${text} ${JSON.stringify(fields)}`
      this.bugs.push(line)
      if (!this.failsOnBug) return
      this.#world.after(0, () => {
        throw new Error(line)
      })
    },
  }
  readonly #places: SimPlaces
  readonly #knownPlaces = new Map<string, KnownPlace>()
  #lagMs: Life['lagMs']
  #mark: Position | undefined
  #wallSkewMs = 0
  #boots = 1
  /** The number of Raft generations that an operator has started on this host by a recovery or restore. */
  #generations = 0

  constructor(
    world: World,
    network: SimNetwork,
    terms: HostTerms,
    images: Map<string, SimGuestImage>,
    places: SimPlaces,
  ) {
    this.#places = places
    this.#world = world
    this.#network = network
    this.#images = images
    this.terms = terms
    this.levelMax = terms.levelMax
    this.store = new SimStore(world, terms.name)
    this.chunks = new SimChunkStore(world, terms.name)
    this.manifests = new SimManifestStore(world, terms.name)
    this.disks = new SimDisks(world, { chunks: this.chunks, manifests: this.manifests })
    this.hypervisor = new SimHypervisor(world, terms.name, this.disks)
    this.hypervisor.host.whyUnfit = (machine) => whyUnfit(this, machine)
    this.journal = new SimJournal(world, terms.name)
    this.tunnels = new SimTunnelDevices(network, terms.id, () => this.routers.plans.length > 0)
    this.pairing = new SimPairing(world, this, network.lan)
    this.power = new SimPower(world, this)
  }

  get running(): boolean {
    return this.node !== undefined
  }

  /** Starts the peer, for the first time or on the state that its previous process left. */
  start(done: () => void = () => {}): void {
    if (this.node !== undefined || this.identity === undefined) return
    if (this.upgrades?.startsPeer() === false) return
    const { cpus, memoryMiB, diskBytes } = this.terms
    this.#world.record(`host ${this.terms.name} starts its peer`)
    if (this.disks.shelf.isFull) this.#setFull(true)
    if (this.disks.shelf.readOnly !== undefined) this.#setReadOnly(true)
    this.node = new Node(
      {
        identity: this.identity,
        version: this.version,
        labels: {},
        devices: this.devices,
        raft: {
          noVote: this.terms.noVote ?? false,
          uplink: this.terms.uplink ?? '',
          levelMax: this.levelMax,
        },
        limits: { rules: [], wallTime: wallTimeIn('UTC') },
        metered: this.terms.metered ?? false,
        budget: this.budget,
        capacity: { cpus, memoryMiB, diskBytes },
        torrentListen: '',
        guestAccess: 'mesh',
        signers: this.signers,
        operatorPort: 4713,
        http: { url: '', tokens: 'required', problem: () => '' },
        ...(this.alertTargets && {
          alerts: { diskFullDays: 3, vmStarts: 3, lostMinutes: 5, clockMinutes: 2 },
        }),
      },
      { ...this.#ports(), ...(this.alertTargets && { alertTargets: this.alertTargets }) },
    )
    this.isServing = false
    this.node.start(() => {
      this.isServing = true
      done()
    })
  }

  /** Joins the network without a node, as a peer does before it is admitted. */
  plug(): SimPeer {
    this.peer ??= this.#network.join(this.terms.id, this.terms.site, {
      drift: this.drift,
      wallSkewMs: this.#wallSkewMs,
    })
    this.peer.life.lagMs = this.#lagMs
    return this.peer
  }

  /**
   * Writes what `init` and `join` write: the known peers of the mesh, and the `first` records of the groups that this
   * peer founds.
   */
  remember(known: readonly Pair[], first: readonly Op[]): void {
    const found = new Map<string, Uint8Array>()
    for (const op of first)
      if (op.kind === 'put') found.set(op.key, sharedBytes(this.#world, op.key, op.value))
    this.store = new SimStore(this.#world, this.terms.name, withChanges(known, found))
  }

  /**
   * Simulates kill -9 of the peer. Its guests continue under their own parent processes (the keepers), and what was
   * written stays.
   */
  kill(): void {
    if (this.node === undefined) return
    this.#world.record(`host ${this.terms.name}: its peer is killed`)
    this.#end('killed')
    this.#reopen('killed')
  }

  /** SIGTERM: the peer hands over its groups and ends. Its guests continue, and everything is on disk. */
  stop(done: () => void): void {
    const { node } = this
    if (node === undefined) return done()
    this.#world.record(`host ${this.terms.name}: its peer is told to stop`)
    node.stop(() => {
      if (this.node === node) this.kill()
      done()
    })
  }

  /**
   * Simulates `raft recover` on the folder of a stopped peer, which starts a new generation from the group's log. After
   * `peer replace`, `here` names the VMs that an operator confirms to be on this host.
   * @throws GodwitError NOT_FOUND when the folder has no log of that group.
   */
  recover(group: string, done: () => void, here: readonly string[] = []): void {
    const { log: remains, ...found } = newestLog(this.store, group)
    this.#begin(group, remains, { kind: 'recover', ...found }, here, done)
  }

  /** Simulates `raft snapshot restore` of a file that `raft snapshot save` wrote on any host. */
  restoreGroup(bytes: Uint8Array, done: () => void): void {
    const file = decodeSnapshotFile(bytes, 'group.snap')
    const owner = recoverOwner(this.store, file.group)
    const restored = logOfSnapshot(file, owner)
    const there = ifUndamaged(() => survivingLog(this.store, file.group))
    const remains = { ...restored, term: Math.max(restored.term, there?.term ?? 0) }
    this.#begin(file.group, remains, { kind: 'restore', floor: owner?.generation ?? 0 }, [], done)
  }

  #begin(
    group: string,
    remains: SurvivingLog,
    terms: { readonly kind: string; readonly floor: number; readonly isQuarantined?: boolean },
    here: readonly string[],
    done: () => void,
  ): void {
    const { identity, store } = this
    if (this.node !== undefined || identity === undefined) throw new Error(`${this.terms.name} runs`)
    const around = { mesh: meshStateIn(store), wallMs: 1_800_000_000_000, ...terms }
    // The random stream is named by a counter and not by the time, so that a test that starts later gets the same
    // random numbers.
    const turn = this.#generations++
    const dice = this.#world.random(`recover ${this.terms.name} ${group}${turn > 0 ? ` ${turn}` : ''}`)
    const { state } = remains.envelope
    const claims = 'hosts' in state ? vmsToConfirm(store, identity.peer, state) : []
    const { ops, generation } = newGeneration(store, group, identity, remains, around, dice)
    const begins = `${terms.kind}s ${group}: generation ${printGeneration(generation)}`
    this.#world.record(`host ${this.terms.name} ${begins}`)
    const confirmed = claims.filter(({ name }) => here.includes(name))
    this.store.write([...ops, ...confirmOps(store, confirmed)], true, () => {
      this.store = this.store.reopen()
      done()
    })
  }

  /** A backup of the host's store, as a file-system snapshot takes it. */
  backup(): ReadonlyMap<string, Uint8Array> {
    return new Map(this.store.whatACrashLeaves().recovered(''))
  }

  /**
   * Returns whether the mark, the file that reveals a restored data folder, has advanced since the backup. The mark is
   * written a little later than the state it stands for.
   */
  isOutdated(backup: ReadonlyMap<string, Uint8Array>): boolean {
    const recovered = (prefix: string): [string, Uint8Array][] =>
      [...backup].filter(([key]) => key.startsWith(prefix))
    return (bindingIn({ recovered })?.counter ?? 0) < (this.#mark?.counter ?? 0)
  }

  /** Restores a backup under a stopped peer. The mark file outside the data folder, which reveals such a restore, stays. */
  restore(backup: ReadonlyMap<string, Uint8Array>): void {
    if (this.node !== undefined) throw new Error(`${this.terms.name} runs`)
    this.#world.record(`host ${this.terms.name}: its store is put back`)
    this.store = new SimStore(this.#world, this.terms.name, backup)
  }

  /** Simulates `peer replace` on the folder of a stopped peer. */
  replace(done: () => void): void {
    const { identity } = this
    if (this.node !== undefined || identity === undefined) throw new Error(`${this.terms.name} runs`)
    const terms = { outside: this.#found(), facts: this.#liesOn(), wallMs: 1_800_000_000_000 }
    const dice = this.#world.random(`replace ${this.terms.name} ${this.#world.nowMs}`)
    const { ops, replacement: made } = replacement(this.store, identity, terms, dice)
    this.#world.record(`host ${this.terms.name} is replaced: incarnation ${made.incarnation}`)
    this.store.write(ops, true, () => {
      this.store = this.store.reopen()
      done()
    })
  }

  /** The host loses power, and with it its guests and everything that was not synced. */
  cutPower(): void {
    this.#world.record(`host ${this.terms.name} loses power`)
    this.#end('power')
    this.#boots++
    this.upgrades?.powerCut()
    this.tunnels.powerCut()
    this.pairing.powerCut()
    this.routers.plans = []
    this.store.crash()
    this.chunks.crash()
    this.manifests.crash()
    this.journal.crash()
    this.#reopen('power')
  }

  /**
   * Suspends the host: its peer, guests and synchronous copies freeze while its clock keeps running.
   * @returns A function that wakes the host.
   */
  suspend(): () => void {
    const { hypervisor, pairing, peer } = this
    const set = (isAsleep: boolean): void => {
      this.#world.record(`host ${this.terms.name} ${isAsleep ? 'suspends' : 'wakes'}`)
      pairing.isAsleep = isAsleep
      for (const vm of hypervisor.host.guests.keys()) hypervisor.stall(vm, 'suspend', isAsleep)
    }
    peer?.life.pause()
    set(true)
    return () => {
      set(false)
      peer?.life.resume()
    }
  }

  /**
   * Makes the peer handle timers and messages late, as if `factor` processes shared one core.
   * @returns A function that restores the normal speed.
   */
  slow(factor: number): () => void {
    const dice = this.#world.random(`slow ${this.terms.name} ${this.#world.nowMs}`)
    const set = (lagMs: Life['lagMs']): void => {
      this.#world.record(`host ${this.terms.name} is ${lagMs ? 'slow' : 'quick again'}`)
      this.#lagMs = lagMs
      if (this.peer !== undefined) this.peer.life.lagMs = lagMs
    }
    set(() => factor * dice() * (dice.chance(WORK.longShare) ? WORK.longMs : WORK.usualMs))
    return () => set(undefined)
  }

  /** Sets the host's clock to a date, which outlasts restarts. Returns a function that sets the clock right again. */
  setDate(wallMs: number): () => void {
    const skew = (ms: number): void => {
      this.peer?.life.jump(ms - this.#wallSkewMs)
      this.#wallSkewMs = ms
    }
    skew(Math.ceil(wallMs - WALL_START_MS - this.#world.nowMs))
    return () => skew(0)
  }

  /**
   * Fills the disk of the data folder, which stays full across restarts.
   * @returns A function that frees the space.
   */
  fillDisk(): () => void {
    this.#setFull(true)
    return () => this.#setFull(false)
  }

  #setFull(isFull: boolean): void {
    this.#world.record(`host ${this.terms.name}: its disk ${isFull ? 'is full' : 'has room'}`)
    for (const each of [this.store, this.chunks, this.manifests]) each.full = isFull
    for (const each of [this.disks.shelf, this.pairing]) each.isFull = isFull
  }

  /**
   * Makes the file system of the data folder read-only, which it stays across restarts.
   * @returns A function that makes it writable again.
   */
  makeReadOnly(): () => void {
    this.#setReadOnly(true)
    return () => this.#setReadOnly(false)
  }

  #setReadOnly(isReadOnly: boolean): void {
    const { name } = this.terms
    this.#world.record(`host ${name}: its disk is ${isReadOnly ? 'read-only' : 'writable'}`)
    this.store.fail = isReadOnly ? { code: 'IO', path: name, why: 'EROFS: read-only file system' } : undefined
    for (const each of [this.chunks, this.manifests, this.disks.shelf]) each.readOnly = this.store.fail
  }

  /**
   * Reboots without the file system that has the disks, kept copies and synchronous copies.
   * @returns A function that reboots with that file system mounted.
   */
  unmountDisks(): () => void {
    const mounts = this.#reboot('without', () => [this.disks.unmount(), this.pairing.unmount()])
    return () => this.#reboot('with', () => mounts.forEach((mount) => mount()))
  }

  /**
   * Reboots without the host's pool.
   * @returns A function that mounts the pool while the peer runs.
   */
  unmountPool(): () => void {
    return this.#reboot('without', () => this.disks.unmountPool(), 'pool')
  }

  /** Simulates an operator who accepts the current disks folder by deleting `disks.id` and rebooting. */
  acceptDisks(): void {
    this.#reboot('with', () => this.disks.acceptFolder())
  }

  #reboot<T>(how: 'with' | 'without', meanwhile: () => T, what = 'disks'): T {
    const isOn = this.running || this.upgrades?.hasPowerInTrial === true
    this.cutPower()
    this.#world.record(`host ${this.terms.name} boots ${how} its ${what}`)
    const result = meanwhile()
    if (isOn) this.start()
    return result
  }

  #end(how: 'killed' | 'power'): void {
    this.#network.crash(this.terms.id, how)
    this.node = undefined
    this.peer = undefined
  }

  #reopen(how: 'killed' | 'power'): void {
    this.store = this.store.reopen()
    this.chunks = this.chunks.reopen()
    this.manifests = this.manifests.reopen()
    this.journal = this.journal.reopen()
    if (how === 'power') this.hypervisor.powerCut()
    else this.hypervisor.crash()
    this.disks = this.disks.reopen({ chunks: this.chunks, manifests: this.manifests })
    this.hypervisor = new SimHypervisor(this.#world, this.terms.name, this.disks, { found: this.hypervisor })
  }

  #ports(): Ports {
    const { life, transport, broadcast, directory, meter, joinListener } = this.plug()
    const dice = this.#world.random(`peer ${this.terms.name} ${this.#boots} ${this.#world.nowMs}`)
    const { clock } = life
    const { name, site } = this.terms
    const events = eventLog({ clock, journal: this.journal, log: this.log })
    const drivers = this.driversOf({
      ...simDriver(this.#world, this, transport),
      pairing: this.pairing.of(life),
    })
    const guests = drivers.access
    const logs = new MovedLogs({ transport, guests, name: `${site}/${name}`, wallMs: () => clock.wallMs() })
    const stores = { chunks: this.chunks, manifests: this.manifests }
    let tickets = 0
    const newTicket = (): string => (++tickets).toString(16).padStart(32, '0')
    return {
      clock,
      dice,
      boot: `${this.terms.name}-boot-${this.#boots}`,
      transport,
      broadcast,
      directory,
      meter,
      joinListener,
      strangers: simStrangers(this.#network, this.plug()),
      tunnels: this.tunnels.port(this.plug()),
      store: this.store,
      outside: this.#outside(life),
      chunks: this.chunks,
      manifests: this.manifests,
      events,
      journal: this.journal,
      drivers,
      guestAccess: new GuestAccess({ clock, transport, events, guests, logs, newTicket }),
      images: simImageFiles(this.#world, this.#images, stores),
      userData: new SimUserData(this.#world, this.userData),
      backups: new SimBackups({ life, places: this.#places, known: this.#knownPlaces, stores }),
      callUrl: (url, done) => void life.clock.after(1, () => done(this.onCall(url))),
      gateway: nothingOutside(this.#world),
      snapshots: {
        save: (path, bytes, done) => {
          this.snapshots.set(path, bytes)
          this.#world.after(1, () => done(ok(undefined)))
        },
      },
      host: this.#facts(),
      power: this.power.port(life),
      upgrades: this.upgrades?.portOf(life),
      routers: this.routers.port(clock, this.terms.id, this.tunnels),
      // The host reports a low slowness factor, because simulated work is quick and a simulated guest ends in a moment.
      watchSlowness: () => () => 0.1,
      vitals: () => ({
        residentBytes: 0,
        cpuSeconds: 0,
        startSeconds: 0,
        loopDelaySeconds: { mean: 0, p99: 0, max: 0 },
        longestTurnSeconds: 0,
      }),
      load: (module, done) => void clock.after(0, () => done(ok(loadAtOnce(module)))),
      secrets: {
        make: () => Uint8Array.from({ length: 32 }, () => dice.below(256)),
        hash: (secret) => Buffer.from(secret).toString('hex'),
        keys: (done) => done(ok(this.terms.sealing ?? simSealingKeys(this.terms.id))),
      },
    }
  }

  #found(): FoundMark {
    return this.#mark === undefined ? { kind: 'none' } : { kind: 'mark', mark: this.#mark }
  }

  #liesOn(): Facts {
    return { machine: this.terms.name, product: '', fileSystem: '', folder: '' }
  }

  /**
   * Returns the port for the mark, the file that reveals a restored or copied data folder. The mark is on a separate
   * disk, which faults of the store's disk do not affect.
   */
  #outside(life: Life): MarkPort {
    return {
      found: this.#found(),
      facts: this.#liesOn(),
      write: (mark, done) => {
        this.#world.after(MARK_MS, () => {
          if (!life.alive) return
          this.#mark = mark
          life.run(() => done(ok(undefined)))
        })
      },
    }
  }

  #facts(): HostFacts {
    const { cpus, memoryMiB, diskBytes } = this.terms
    const idle = {
      cpus,
      cpuLoad: 0,
      loadAverage: [0, 0, 0],
      memoryTotalBytes: memoryMiB * 1024 ** 2,
      memoryUsedBytes: 0,
      diskTotalBytes: diskBytes,
      diskFreeBytes: diskBytes,
      receivedBytes: 0,
      sentBytes: 0,
      bootMs: 0,
    }
    return {
      sample: () => (this.disks.shelf.isFull ? { ...idle, diskFreeBytes: 0 } : idle),
      counters: () => ({
        ...idle,
        cpuAll: 0,
        cpuBusy: 0,
        cpuStolen: 0,
        diskReadBytes: 0,
        diskWrittenBytes: 0,
      }),
      addresses: () => undefined,
      listeners: () => [
        ...this.listeners,
        ...[...this.hypervisor.host.guests.values()].flatMap(({ machine }) => forwardsOf(machine.spec.nics)),
      ],
      disk: () => ({
        totalBytes: diskBytes,
        freeBytes: this.disks.shelf.isFull ? 0 : Math.max(0, diskBytes - this.chunks.bytes()),
      }),
      probeWrite: (done) => {
        const { failure } = this.store
        done(failure === undefined ? ok(undefined) : failed(failure))
      },
      failedChecks: () => this.failedChecks,
      power: () => 'mains',
    }
  }
}
