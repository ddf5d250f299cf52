/**
 * The drivers of this host, by name. A VM's spec names its driver; `guests`, `disks` and `access` pass each call to
 * that driver.
 *
 * Calls that delete go to every driver, because after a restart this host may have leftovers of a cancelled move
 * without their spec.
 * Invariant: a VM whose driver cannot list its guests is reported as unknown. A list that only left it out would report
 * it as stopped.
 */
import type { DiskWork } from '../../protocols/disk-work.ts'
import { describeFailure, type Failure } from '../../protocols/errors.ts'
import type { VmId } from '../../protocols/ids.ts'
import { type Done, failed, ok } from '../../protocols/outcome.ts'
import { DEFAULT_POOL } from '../../protocols/pools.ts'
import { inOrder } from '../base/tasks.ts'
import type { VmSpec } from '../vm/spec/spec.ts'
import type { Disks, PoolState } from './disks.ts'
import { specOf, unsupportedIn } from '../vm/spec/stored-spec.ts'
import type { Capture, Driver, Granted, HeldMemory } from './driver.ts'
import type { GuestConsole, GuestHealth, GuestPort } from './guest-port.ts'
import type { Guests, Machine, MachineEvent, MachineUsage } from './guests.ts'
import type { Pairing } from './pairing.ts'
import { QEMU, driverOf, isOfProgram } from '../vm/runtimes.ts'
import { poolIn } from '../vm/pools.ts'
import type { Abilities } from '../../protocols/telemetry/messages.ts'

/**
 * Anything that holds a VM's spec as text: its record in a log, a host's permission (grant) to run it, or the offer of
 * a move.
 */
type Stored = { readonly spec: string }
type NameIn = (spec: VmSpec) => string | undefined
type Options = {
  /** Returns the name of the driver that a spec asks for. */
  readonly nameIn?: NameIn
  /** Returns what the host offers to the guests of all drivers. */
  readonly offered?: () => Partial<Abilities>
  readonly reservedMemoryMiB?: number
}

/** The length limit of the text about what a driver lacks, because every load sample of the host carries that text. */
const LACKS_LENGTH_MAX = 200
/** A pool with less free space counts as full, because the files of a new VM would not fit. */
const POOL_FULL_BYTES = 16 * 1024 ** 2

function faultOf({ away, freeBytes }: PoolState): { fault?: string } {
  if (away !== undefined) return { fault: away.why }
  return freeBytes < POOL_FULL_BYTES ? { fault: 'is full' } : {}
}

export class Drivers {
  readonly all: readonly Driver[]
  /** The default driver, for specs that name no driver. The host publishes this driver's accelerator. */
  readonly main: Driver
  readonly guests: Guests
  readonly disks: Disks
  readonly access: GuestPort
  /** Synchronous copies always use the default driver, because a standby has no spec for its copies. */
  readonly pairing: Pairing
  /** Returns why the disks of a VM cannot be stored as images yet. */
  whyNotCaptured: (vm: VmId) => Failure | undefined = () => undefined
  /** The room of deleted VMs and volumes in a pool, which new disks may take. `giveUpOldest` says whether there was any. */
  deletedRoom = {
    bytesIn: (_pool: string, done: Done<number>): void => done(ok(0)),
    giveUpOldest: (_pool: string, done: Done<boolean>): void => done(ok(false)),
  }
  heldMemory: () => HeldMemory = () => ({ ownMiB: 0, reservedMiB: 0, sharers: 0 })
  readonly #offered: () => Partial<Abilities>
  readonly #byName: ReadonlyMap<string, Driver>
  readonly #nameIn: NameIn
  readonly #reservedMemoryMiB: number
  #vms: ReadonlyMap<VmId, unknown> = new Map()
  #grantOf: Granted['of'] = () => undefined
  #storedOf: (vm: VmId) => Stored | undefined = () => undefined

  constructor(
    byName: { readonly [QEMU]: Driver; readonly [name: string]: Driver },
    { nameIn = driverOf, offered = () => ({}), reservedMemoryMiB = 0 }: Options = {},
  ) {
    this.#offered = offered
    this.#byName = new Map(Object.entries(byName))
    this.#nameIn = nameIn
    this.#reservedMemoryMiB = reservedMemoryMiB
    this.all = Object.values(byName)
    this.main = byName[QEMU]
    this.guests = routedGuests(this)
    this.disks = routedDisks(this)
    this.access = routedAccess(this)
    this.pairing = this.main.pairing ?? NO_PAIRING
  }

  /** Gives the drivers access to this host's VMs and their specs. The reconciler calls it once. */
  follow<V>(
    vms: ReadonlyMap<VmId, V>,
    storedOf: (local: V) => Stored | undefined,
    grantOf: Granted['of'] = () => undefined,
  ): void {
    this.#vms = vms
    this.#storedOf = (vm) => (vms.has(vm) ? storedOf(vms.get(vm) as V) : undefined)
    this.#grantOf = grantOf
    for (const driver of this.all)
      driver.follow?.({ vms: () => this.vmsOf(driver), of: grantOf, poolOf: this.poolOf })
  }

  /**
   * Returns the storage pool that a VM should be in. The spec in the grant is preferred, because a running guest still
   * has the older spec of its start.
   */
  readonly poolOf: Granted['poolOf'] = (vm) => poolIn(this.#grantOf(vm) ?? this.#storedOf(vm))

  /**
   * Returns why the state of a driver program's VM is unknown, if it is. Such a workload keeps running when its runtime
   * is removed from the configuration.
   */
  whyUnknown(vm: VmId): string | undefined {
    const stored = this.#storedOf(vm)
    if (stored === undefined || !isOfProgram(specOf(stored))) return undefined
    const name = this.#nameOf(stored)
    const driver = this.#byName.get(name)
    return driver ? driver.guests.whyUnknown?.(vm) : `the configuration of its host has no runtime ${name}`
  }

  /**
   * Returns the VMs for which a driver may have a guest: VMs whose spec names it, and VMs whose disks it has made under
   * an earlier spec.
   */
  vmsOf(driver: Driver): VmId[] {
    return [...this.#vms.keys()].filter((vm) => this.of(vm) === driver || driver.disks.has(vm))
  }

  of(vm: VmId): Driver {
    return this.namedIn(this.#storedOf(vm))
  }

  /**
   * Returns the driver that a spec names, or the default driver if this host lacks that one. So check `missingFor`
   * before a guest starts or arrives.
   */
  namedIn(stored: Stored | undefined): Driver {
    return this.#byName.get(this.#nameOf(stored)) ?? this.main
  }

  /** Returns the spec's driver if this host lacks it, in the same list form as `unsupportedIn`. */
  missingFor(stored: Stored): string[] {
    const name = this.#nameOf(stored)
    return this.#byName.has(name) ? [] : [`driver ${name}`]
  }

  /**
   * Checks that this host can start a guest of this spec. Every start runs this check, and so does a host that promises
   * a later start.
   */
  checkStart(stored: Stored, done: Done<void>): void {
    const spec = specOf(stored)
    const [unknown] = [...this.missingFor(stored), ...unsupportedIn(stored)]
    if (unknown !== undefined)
      return done(failed({ code: 'UNSUPPORTED', what: `${unknown} in the spec of ${spec.name}` }))
    const { checkStart } = this.namedIn(stored)
    if (checkStart === undefined) done(ok(undefined))
    else checkStart(spec, done)
  }

  /** Returns the features of this host's drivers, which the host publishes for the placement of VMs. */
  abilities(): Abilities | undefined {
    const runtimes = [...this.#byName].flatMap(([name, driver]) => {
      const lacks = driver.lacks?.()?.slice(0, LACKS_LENGTH_MAX)
      return driver === this.main ? [] : { name, ...(lacks && { lacks }) }
    })
    const main = this.main.abilities?.()
    const states = this.main.disks.pools?.() ?? []
    const pools = states
      .filter(
        ({ away, capacityBytes, shares }) =>
          shares === undefined && (capacityBytes > 0 || away !== undefined),
      )
      .map((pool) => ({ name: pool.name, bytes: pool.capacityBytes, ...faultOf(pool) }))
    const sharedPools = states.flatMap((pool) =>
      pool.shares ? { name: pool.name, with: pool.shares.with, ...faultOf(pool) } : [],
    )
    const folders = this.all.flatMap((driver) => driver.folders ?? [])
    return (
      main && {
        ...main,
        ...this.#offered(),
        ...(this.#reservedMemoryMiB > 0 && { reservedMemoryMiB: this.#reservedMemoryMiB }),
        ...(folders.length > 0 && { folders }),
        ...(runtimes.length > 0 && { runtimes }),
        ...(pools.length > 0 && { pools }),
        ...(sharedPools.length > 0 && { sharedPools }),
      }
    )
  }

  workOn(vm: VmId): DiskWork | undefined {
    return this.of(vm).workOn?.(vm)
  }

  readonly capture: Capture = (vm, done, moment) => {
    const { capture } = this.of(vm)
    const failure = this.whyNotCaptured(vm)
    if (capture === undefined) lacking('a capture of disks')(done)
    else if (failure !== undefined) done(failed(failure))
    else capture(vm, done, moment)
  }

  #nameOf(stored: Stored | undefined): string {
    return (stored && this.#nameIn(specOf(stored))) ?? QEMU
  }
}

function routedGuests(drivers: Drivers): Guests {
  const all = drivers.all.map(({ guests }) => guests)
  const of = (vm: VmId): Guests => drivers.of(vm).guests
  const handlers: ((event: MachineEvent) => void)[] = []
  const inspect = (driver: Driver, done: Done<Machine[]>): void =>
    driver.guests.inspect((outcome) => {
      // A failure of the default driver fails the whole list, because that driver may have a guest of any VM, even one
      // without a spec on this host.
      if (outcome.ok || driver === drivers.main) return done(outcome)
      const why = describeFailure(outcome.failure)
      for (const vm of drivers.vmsOf(driver))
        handlers.forEach((handler) => handler({ kind: 'unknown', vm, why }))
      done(ok([]))
    })
  return {
    get accelerator() {
      return drivers.main.guests.accelerator
    },
    get lacksKvm() {
      return drivers.main.guests.lacksKvm === true
    },
    inspect: (done) => inOrder(drivers.all, inspect, joined(done)),
    whyUnknown: (vm) => drivers.whyUnknown(vm),
    usage: (done) => inOrder(all, (each, next: Done<MachineUsage[]>) => each.usage(next), joined(done)),
    onEvent(handler) {
      handlers.push(handler)
      for (const each of all) each.onEvent(handler)
    },
    kill: (vm, done) => inOrder(all, (each, next) => each.kill(vm, next), ended(done)),
    forget: (vm, done) => inOrder(all, (each, next) => each.forget(vm, next), ended(done)),
    start: (machine, done) => of(machine.vm).start(machine, done),
    powerOff: (vm, ...rest) => of(vm).powerOff(vm, ...rest),
    pause: (vm, done) => of(vm).pause(vm, done),
    resume: (vm, done) => of(vm).resume(vm, done),
    wake: (vm, ...rest) => of(vm).wake(vm, ...rest),
    reset: (vm, done) => of(vm).reset(vm, done),
  }
}

function routedDisks(drivers: Drivers): Disks {
  const all = [...new Set(drivers.all.map(({ disks }) => disks))]
  const main = drivers.main.disks
  const of = (vm: VmId): Disks => drivers.of(vm).disks
  const keeping = (name: string): Disks =>
    all.find((each) => each.keptCopies().some((copy) => copy.name === name)) ?? main
  // The room is freed between two attempts, because a driver cannot delete disks while it makes others.
  const withRoom = <T>(vm: VmId, done: Done<T>, work: (done: Done<T>) => void): void =>
    work((outcome) => {
      if (outcome.ok || outcome.failure.code !== 'DISK_FULL') return done(outcome)
      drivers.deletedRoom.giveUpOldest(drivers.poolOf(vm) ?? DEFAULT_POOL, (freed) =>
        freed.ok && freed.value ? withRoom(vm, done, work) : done(outcome),
      )
    })
  const checkRoom: Disks['checkRoom'] = (pool, what, images, done) =>
    main.checkRoom?.(pool, what, images, (outcome) => {
      if (outcome.ok || outcome.failure.code !== 'QUOTA') return done(outcome)
      const { freeBytes, neededBytes, usedBytes } = outcome.failure
      drivers.deletedRoom.bytesIn(pool ?? DEFAULT_POOL, (deleted) =>
        done(deleted.ok && neededBytes <= freeBytes + usedBytes + deleted.value ? ok(undefined) : outcome),
      )
    })
  return {
    remove: (vm, done) => inOrder(all, (each, next) => each.remove(vm, next), ended(done)),
    unstage: (vm, done) => inOrder(all, (each, next) => each.unstage(vm, next), ended(done)),
    keptCopies: () => all.flatMap((each) => each.keptCopies()).toSorted((a, b) => a.atMs - b.atMs),
    keptCopyBytes: (name, done) => keeping(name).keptCopyBytes(name, done),
    captureKept: (name, done) => keeping(name).captureKept(name, done),
    originOf: (vm) => of(vm).originOf(vm),
    renewalOf: (vm) => of(vm).renewalOf(vm),
    labelsOf: (vm) => of(vm).labelsOf(vm),
    label: (vm, ...rest) => of(vm).label(vm, ...rest),
    dropKeptCopy: (name, done) => keeping(name).dropKeptCopy(name, done),
    prepare: (vm, state, done, ...rest) =>
      withRoom(vm, done, (own) => of(vm).prepare(vm, state, own, ...rest)),
    stage: (vm, state, done, ...rest) => withRoom(vm, done, (own) => of(vm).stage(vm, state, own, ...rest)),
    foresee: (vm, state) => of(vm).foresee?.(vm, state),
    change: (vm, changes, done, ...rest) =>
      withRoom(vm, done, (own) => of(vm).change(vm, changes, own, ...rest)),
    keepChanges: (vm, terms, done) =>
      (of(vm).keepChanges ?? ((_vm, _terms, no) => no(ok(false))))(vm, terms, done),
    recordReads: (vm) => of(vm).recordReads?.(vm),
    takeReads: (vm) => of(vm).takeReads?.(vm) ?? [],
    stateOf: (vm) => of(vm).stateOf(vm),
    unknownFolder: (vm) => main.unknownFolder?.(vm),
    pools: () => main.pools?.() ?? [],
    ...(main.checkPoolChange && { checkPoolChange: main.checkPoolChange.bind(main) }),
    ...(main.checkRoom && { checkRoom }),
    ...(main.landings && { landings: main.landings }),
    ...(main.usage && { usage: main.usage.bind(main) }),
    has: (vm) => of(vm).has(vm),
    madeFrom: (vm) => of(vm).madeFrom(vm),
    neededImages: (vm) => of(vm).neededImages(vm),
    outgrown: (vm) => of(vm).outgrown?.(vm) ?? [],
    hasMovedOn: (vm) => of(vm).hasMovedOn?.(vm) === true,
    ...(main.upkeep && { upkeep: main.upkeep }),
    ...(main.deltas && { deltas: main.deltas }),
    variables: (vm, done) => of(vm).variables(vm, done),
    archive: (vm, ...rest) => of(vm).archive(vm, ...rest),
  }
}

function routedAccess(drivers: Drivers): GuestPort {
  const consoleOf = (vm: VmId): GuestConsole => drivers.of(vm).console ?? NO_CONSOLE
  const healthOf = (vm: VmId): GuestHealth => drivers.of(vm).health ?? NO_HEALTH
  return {
    console: (vm, done) => consoleOf(vm.id).console(vm, done),
    screen: (vm, done) => consoleOf(vm.id).screen(vm, done),
    log: (vm, ...rest) => consoleOf(vm).log(vm, ...rest),
    putEarlierLog: (vm, ...rest) => consoleOf(vm).putEarlierLog(vm, ...rest),
    hasEarlierLog: (vm, done) => consoleOf(vm).hasEarlierLog(vm, done),
    run: (vm, ...rest) => healthOf(vm.id).run(vm, ...rest),
    addresses: (vm, ...rest) => healthOf(vm.id).addresses(vm, ...rest),
    life: (vm, done) => healthOf(vm.id).life(vm, done),
    connect: (vm, ...rest) => healthOf(vm.id).connect(vm, ...rest),
    dial: (vm, ...rest) => healthOf(vm.id).dial(vm, ...rest),
  }
}

/**
 * Returns a stub for a method that a driver lacks. The stub passes UNSUPPORTED to its last argument, which must be
 * `done`.
 */
const lacking =
  (what: string) =>
  (...args: [...unknown[], Done<never>]): (() => void) => {
    const done = args.at(-1) as Done<never>
    done(failed({ code: 'UNSUPPORTED', what: `${what} with the driver of this VM` }))
    return () => {}
  }

const NO_CONSOLE: GuestConsole = {
  console: lacking('a console'),
  screen: lacking('a screen'),
  log: lacking('a log'),
  putEarlierLog: lacking('a log'),
  hasEarlierLog: lacking('a log'),
}

const NO_HEALTH: GuestHealth = {
  run: lacking('a command in the guest'),
  addresses: lacking('a list of addresses'),
  // A driver program's report that a workload runs says nothing about the system inside.
  life: (_vm, done) => done(ok({ boot: '' })),
  dial: lacking('a connection'),
  connect: lacking('a check of a port'),
}

const lackingCopy = lacking('a synchronous copy')
const NO_PAIRING: Pairing = {
  links: {
    of: () => undefined,
    onChange() {},
    track: lackingCopy,
    pair: lackingCopy,
    unpair: lackingCopy,
    fence: lackingCopy,
  },
  copies: {
    of: () => undefined,
    all: () => [],
    create: lackingCopy,
    open: lackingCopy,
    settle: lackingCopy,
    keepVariables: lackingCopy,
    close: lackingCopy,
    promote: lackingCopy,
    capture: lackingCopy,
    remove: lackingCopy,
  },
}

const joined =
  <T>(done: Done<T[]>): Done<T[][]> =>
  (outcome) =>
    done(outcome.ok ? ok(outcome.value.flat()) : outcome)

const ended =
  (done: Done<void>): Done<unknown> =>
  (outcome) =>
    done(outcome.ok ? ok(undefined) : outcome)
