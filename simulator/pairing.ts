/**
 * A fake of a driver's synchronous copies (node/drivers/pairing.ts), for one host across all restarts of its peer.
 * Every WRITE_MS a paired guest writes to its copy the count that it will have reached by the next time, so the copy is
 * never behind. If that fails, the guest stops counting. Its other writes, on any disk, reach the copy before they are
 * acknowledged.
 */
import type { Copies, Copy, CopyAddress, Link, Links, Pairing } from '../node/drivers/pairing.ts'
import type { Clock, Timer } from '../protocols/clock.ts'
import type { Failure } from '../protocols/errors.ts'
import type { VmId } from '../protocols/ids.ts'
import { type Done, failed, ok, type Outcome } from '../protocols/outcome.ts'
import { cloned, type Disk, neededBy, outgrownBy, type SimDisks } from './disks.ts'
import { counterContent, COUNTER_CHUNK } from './guest.ts'
import { COUNT_MS, type SimHypervisor } from './hypervisor.ts'
import type { Life } from './peer-process.ts'
import type { World } from './world.ts'

const WRITE_MS = 250
/** The time after which a synchronous copy that does not answer counts as failed. */
const HANG_MS = 2_000
const CATCH_UP_MS = 400
const CHANGE_MS = 10

type Host = {
  readonly terms: { readonly id: string }
  readonly hypervisor: SimHypervisor
  readonly disks: SimDisks
}

/** The `SimPairing` of every host, and a test of whether packets pass between two hosts. */
export type Lan = { readonly hosts: Map<string, SimPairing>; reaches(a: string, b: string): boolean }

type Held = Pick<Copy, 'id' | 'point' | 'vm'> & {
  atMs: number
  whole: Disk[]
  variables?: Uint8Array
  /**
   * The disks that receive writes while the standby copy is open. They replace the consistent disks `whole` once the
   * standby knows that the session has caught up.
   */
  open: { readonly session: string; readonly disks: Disk[] } | undefined
}

type Tie = {
  state: Link['state']
  why: string
  address: CopyAddress | undefined
  silentMs: number
  timer: Timer | undefined
  cancel: (() => void) | undefined
}

export class SimPairing {
  /** If set, the standby copies of VMs' disks on this host accept no writes, and no new copy can be made. */
  isFull = false
  /** If set, the host is suspended and the synchronous copies on it do not answer. */
  isAsleep = false
  /** The time that the driver takes, on top of the usual time, to unlink a guest from its copy. */
  slowUnpairMs = 0
  /** The ids of the copies that have become the disks of a VM. */
  readonly promoted = new Set<string>()
  /** The number of standby copies that had their writes merged into their base before they became a VM's disks. */
  promotedAfterMerge = 0
  readonly #world: World
  readonly #host: Host
  readonly #lan: Lan
  #mounted = new Map<VmId, Held>()
  readonly #ties = new Map<VmId, Tie>()
  /**
   * The standby copy for which each VM's writes are tracked. An entry is valid only while the VM still has the listed
   * disks.
   */
  readonly #tracks = new Map<VmId, { readonly copy: string; readonly disks: readonly Disk[] }>()
  readonly #fences = new Map<VmId, Timer>()
  #changed: (vm: VmId) => void = () => {}
  #sessions = 0

  constructor(world: World, host: Host, lan: Lan) {
    this.#world = world
    this.#host = host
    this.#lan = lan
    lan.hosts.set(host.terms.id, this)
    // A synchronous copy that is catching up does not get its writes merged into its base, because it keeps its last
    // consistent content beside the new writes.
    host.disks.shelf.copies = () =>
      [...this.#copies.values()].flatMap(({ open, whole }) => (open && open.disks !== whole ? [] : whole))
    host.hypervisor.host.mirror = (vm) => this.#mirror(vm)
    host.hypervisor.host.onEnd.push((vm, why) => {
      this.#ties.get(vm)?.timer?.cancel()
      this.#ties.get(vm)?.cancel?.()
      this.#fences.get(vm)?.cancel()
      for (const each of [this.#ties, this.#fences]) each.delete(vm)
      if (why !== 'shutdown') this.#tracks.delete(vm)
    })
  }

  /** Returns the pairing port for one peer process. */
  of(life: Life): Pairing {
    const later = <T>(done: Done<T>, run: () => Outcome<T>, extraMs = 0): void =>
      void life.clock.after(CHANGE_MS + extraMs, () => done(run()))
    // A standby copy's catch-up that the previous peer process was driving has ended with that process.
    for (const tie of this.#ties.values()) if (tie.state === 'catching-up') tie.state = 'broken'
    return { links: this.#links(life, later), copies: this.#copiesOf(life.clock, later) }
  }

  powerCut(): void {
    for (const copy of this.#copies.values()) copy.open = undefined
  }

  /** Hides all standby copies, as `SimDisks.unmount` hides disks. Returns a function that brings them back. */
  unmount(): () => void {
    const copies = this.#mounted
    this.#mounted = new Map()
    return () => void (this.#mounted = copies)
  }

  get #copies(): Map<VmId, Held> {
    return this.#host.disks.unknownFolder() === undefined ? this.#mounted : new Map<VmId, Held>()
  }

  #links(life: Life, later: Later): Links {
    return {
      of: (vm) => this.#linkOf(vm),
      onChange: (handler) => void (this.#changed = (vm) => life.run(() => handler(vm))),
      track: (vm, copy, done) =>
        later(done, () => {
          const tie = this.#tieOf(vm)
          const disks = this.#host.disks.shelf.vms.get(vm)
          if (tie?.state !== 'alone' || disks === undefined) return failed(illegal(vm, 'tracked'))
          return ok(void this.#tracks.set(vm, { copy, disks: [...disks] }))
        }),
      pair: (vm, address, done) => this.#pair(vm, address, life.clock, done),
      unpair: (vm, done) => later(done, () => this.#unpair(vm), this.slowUnpairMs),
      fence: (vm, untilMs, done) => {
        this.#fence(vm, untilMs === undefined ? undefined : life.worldMs(untilMs))
        later(done, () => ok(undefined))
      },
    }
  }

  #linkOf(vm: VmId): Link | undefined {
    const tie = this.#host.hypervisor.knows(vm) ? this.#tieOf(vm) : undefined
    if (tie === undefined) return undefined
    const tracked = this.#tracks.get(vm)
    const disks = this.#host.disks.shelf.vms.get(vm) ?? []
    const isSame =
      tracked?.disks.length === disks.length && disks.every((disk, at) => tracked.disks[at] === disk)
    const tracks = isSame ? tracked.copy : undefined
    return {
      state: tie.state,
      tracks,
      isFenced: this.#fences.has(vm),
      ...(tie.state === 'broken' && { why: tie.why }),
    }
  }

  #tieOf(vm: VmId): Tie | undefined {
    const guest = this.#host.hypervisor.host.guests.get(vm)
    if (guest === undefined || guest.state === 'spawning' || guest.state === 'awaiting') return undefined
    const nothing = { address: undefined, timer: undefined, cancel: undefined }
    const tie = this.#ties.get(vm) ?? { state: 'alone', why: '', silentMs: 0, ...nothing }
    this.#ties.set(vm, tie)
    return tie
  }

  #pair(vm: VmId, address: CopyAddress, clock: Clock, done: Done<number>): void {
    const tie = this.#tieOf(vm)
    if (tie?.state !== 'alone') return done(failed(illegal(vm, 'paired')))
    Object.assign(tie, { address, silentMs: 0 })
    this.#enter(vm, tie, 'catching-up')
    const timer = clock.after(CATCH_UP_MS, () => {
      tie.cancel = undefined
      const target = this.#target(vm, address)
      if (typeof target === 'string') {
        this.#enter(vm, tie, 'alone')
        return done(failed({ code: 'HYPERVISOR', vm, why: target }))
      }
      this.#send(vm, target)
      this.#enter(vm, tie, 'paired')
      this.#write(vm, tie)
      done(ok(0))
    })
    tie.cancel = () => {
      tie.cancel = undefined
      timer.cancel()
      clock.after(0, () => done(failed({ code: 'CANCELLED', what: 'the catch-up of a copy' })))
    }
  }

  #unpair(vm: VmId): Outcome<undefined> {
    const tie = this.#ties.get(vm)
    if (this.#host.hypervisor.isFrozen(vm)) return failed(illegal(vm, 'unpaired'))
    tie?.timer?.cancel()
    tie?.cancel?.()
    if (tie !== undefined) this.#enter(vm, tie, 'alone')
    this.#host.hypervisor.stall(vm, 'copy', false)
    return ok(undefined)
  }

  #write(vm: VmId, tie: Tie): void {
    const { hypervisor } = this.#host
    const target = this.#target(vm, tie.address as CopyAddress)
    hypervisor.stall(vm, 'copy', typeof target === 'string')
    tie.silentMs = target === SILENT ? tie.silentMs + WRITE_MS : 0
    if (typeof target !== 'string') this.#send(vm, target)
    else if (target !== SILENT || tie.silentMs >= HANG_MS) return this.#enter(vm, tie, 'broken', target)
    tie.timer = this.#world.after(WRITE_MS, () => this.#write(vm, tie))
  }

  /**
   * Passes a guest's writes to its synchronous copy. If the copy cannot take them, the guest stalls until the next
   * `#write` or `unpair`.
   */
  #mirror(vm: VmId): void {
    const tie = this.#ties.get(vm)
    if (tie === undefined || tie.state === 'alone' || tie.state === 'catching-up') return
    const target = tie.state === 'broken' ? tie.why : this.#target(vm, tie.address as CopyAddress)
    if (typeof target === 'string') this.#host.hypervisor.stall(vm, 'copy', true)
    else this.#send(vm, target)
  }

  #send(vm: VmId, target: Held & { open: object }): void {
    const { disks, hypervisor } = this.#host
    for (const [slot, { written }] of (disks.shelf.vms.get(vm) ?? []).entries())
      for (const [index, content] of written) target.open.disks[slot]?.written.set(index, content)
    const count = hypervisor.countOf(vm) + Math.ceil(WRITE_MS / COUNT_MS)
    const content = counterContent(count, disks.chunkLength(vm, COUNTER_CHUNK))
    target.open.disks[disks.shelf.slots.get(vm) ?? 0]?.written.set(COUNTER_CHUNK, content)
    if (target.open.disks === target.whole) target.atMs = Math.round(this.#world.clock().wallMs())
  }

  /** Returns the VM's open synchronous copy at an address, or the reason why the copy accepts no writes. */
  #target(vm: VmId, { host, session }: CopyAddress): (Held & { open: object }) | string {
    const there = this.#lan.hosts.get(host)
    if (
      there === undefined ||
      there.isAsleep ||
      this.isAsleep ||
      !this.#lan.reaches(this.#host.terms.id, host)
    )
      return SILENT
    const copy = there.#copies.get(vm)
    if (copy?.open?.session !== session) return 'its copy is closed'
    if (there.#host.disks.shelf.readOnly !== undefined) return 'the disk of its copy is read-only'
    return there.isFull ? 'the disk of its copy is full' : (copy as Held & { open: object })
  }

  #enter(vm: VmId, tie: Tie, state: Link['state'], why = ''): void {
    Object.assign(tie, { state, why })
    this.#world.record(`${this.#host.terms.id}: the copy of ${vm} is ${state}`)
    this.#changed(vm)
  }

  #fence(vm: VmId, atMs: number | undefined): void {
    const { hypervisor } = this.#host
    const guest = hypervisor.host.guests.get(vm)
    this.#fences.get(vm)?.cancel()
    this.#fences.delete(vm)
    if (guest === undefined) return
    hypervisor.stall(vm, 'fence', atMs !== undefined && atMs <= this.#world.nowMs)
    if (atMs === undefined) return
    const timer = this.#world.after(Math.max(0, atMs - this.#world.nowMs), () =>
      hypervisor.stall(vm, 'fence', true),
    )
    this.#fences.set(vm, timer)
  }

  #copiesOf(clock: Clock, later: Later): Copies {
    const held = <T>(vm: VmId, done: Done<T>, run: (copy: Held) => Outcome<T>): void =>
      later(done, () => {
        const copy = this.#copies.get(vm)
        return copy === undefined
          ? failed({ code: 'NOT_FOUND', what: 'synchronous copy', name: vm })
          : run(copy)
      })
    return {
      of: (vm) => {
        const copy = this.#copies.get(vm)
        return copy && describe(copy)
      },
      all: () => [...this.#copies.values()].map(describe),
      create: (id, point, done) =>
        this.#host.disks.make(point.disks, (made) =>
          later(done, () => {
            if (!made.ok) return made
            if (this.isFull)
              return failed({ code: 'HYPERVISOR', vm: point.name, why: 'the disk of its copy is full' })
            const { atMs, vm } = point
            return ok(void this.#copies.set(vm, { vm, id, point, atMs, whole: made.value, open: undefined }))
          }),
        ),
      open: (vm, _, done) =>
        held(vm, done, (copy) => {
          const session = `${this.#host.terms.id} ${++this.#sessions}`
          const disks = copy.whole.map(cloned)
          copy.open = { session, disks }
          return ok({ host: this.#host.terms.id, port: 1, session, key: '00' })
        }),
      settle: (vm, session, done) =>
        held(vm, done, (copy) => {
          if (copy.open?.session !== session)
            return failed({ code: 'STALE', what: 'the session', expected: session, found: 'another' })
          Object.assign(copy, { whole: copy.open.disks, atMs: clock.wallMs() })
          return ok(undefined)
        }),
      close: (vm, done) =>
        later(done, () => ok(void Object.assign(this.#copies.get(vm) ?? {}, { open: undefined }))),
      keepVariables: (vm, id, variables, done) =>
        held(vm, done, (copy) =>
          copy.id === id
            ? ok(void (copy.variables = variables))
            : failed({ code: 'NOT_FOUND', what: 'synchronous copy', name: id }),
        ),
      promote: (vm, ofPoint, done) =>
        held(vm, done, ({ id, variables = ofPoint, whole }) => {
          if (this.#host.disks.has(vm)) return failed(illegal(vm, 'taken over'))
          const away = this.#host.disks.poolFailure(vm)
          if (away !== undefined) return failed(away)
          this.promoted.add(id)
          if (whole.some(({ merged }) => merged !== undefined)) this.promotedAfterMerge++
          this.#host.disks.adopt(vm, whole, id, variables)
          return ok(void this.#copies.delete(vm))
        }),
      capture: (vm, done) => this.#host.disks.captureAll(this.#copies.get(vm)?.whole ?? [], done),
      remove: (vm, done) => later(done, () => ok(void this.#copies.delete(vm))),
    }
  }
}

type Later = <T>(done: Done<T>, run: () => Outcome<T>, extraMs?: number) => void

const describe = ({ atMs, id, point, vm, whole }: Held): Copy => ({
  vm,
  id,
  point,
  atMs,
  neededImages: whole.map(neededBy),
  outgrown: whole.flatMap(outgrownBy),
})

const SILENT = 'its copy does not answer'

const illegal = (vm: VmId, wanted: string): Failure => ({
  code: 'ILLEGAL_STATE',
  vm,
  state: 'as it is',
  wanted,
})
