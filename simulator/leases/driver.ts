/**
 * The lease model's driver for synchronous copies (node/drivers/pairing.ts). A disk is modelled as the number of its
 * last write, and has all earlier writes too. A running guest writes after every event, so even the shortest gap
 * between two steps of the protocol can lose a write.
 */
import type { Copies, Copy, CopyAddress, Link, Links } from '../../node/drivers/pairing.ts'
import type { Epoch } from '../../protocols/epoch.ts'
import { type Done, failed, ok, type Outcome } from '../../protocols/outcome.ts'
import type { Life } from '../peer-process.ts'
import type { Machine } from './machine.ts'
import { VM } from './vm.ts'

/** The time after which a synchronous copy that does not answer counts as failed. */
const HANG_MS = 2_000
/** The write number of an inconsistent disk, whose content matches no single point in time. */
export const TORN = -1

export type Disk = { last: number; readonly origin?: string }

type Guest = {
  readonly epoch: Epoch
  link: Link['state']
  address: CopyAddress | undefined
  /** The last time at which the guest's synchronous copy accepted a write. */
  copiedMs: number
  fenceMs: number | undefined
}

/**
 * A synchronous copy on a standby. The disk `open` receives the writes of `session`, and replaces the consistent disk
 * `whole` once the standby knows that the session has caught up.
 */
type Held = Copy & { whole: Disk; open: Disk; session: string | undefined }

export class Driver {
  guest: Guest | undefined
  disk: Disk | undefined
  copy: Held | undefined
  /**
   * The time from which the guest's parent process (the keeper) can again freeze a guest whose lease has expired, after
   * a suspend of the host.
   */
  keeperWakesMs = 0
  /** The time that `unpair` takes, in addition to the latency of every call. */
  unpairMs = 0
  readonly #machine: Machine
  /** The changed-block tracking for a synchronous copy. It covers all writes after write number `since`. */
  #tracks: { readonly copy: string; since: number } | undefined
  #changed: () => void = () => {}
  #sessions = 0

  constructor(machine: Machine) {
    this.#machine = machine
  }

  /**
   * Returns whether the guest's lease has expired, even if its parent process (the keeper) has not frozen the guest
   * yet.
   */
  get isOverdue(): boolean {
    return this.#machine.site.world.nowMs >= (this.guest?.fenceMs ?? Infinity)
  }

  get runs(): boolean {
    const isFrozen = this.isOverdue && this.#machine.site.world.nowMs >= this.keeperWakesMs
    return this.guest !== undefined && this.#machine.isAwake && !isFrozen
  }

  start(epoch: Epoch): void {
    this.#machine.say(`a guest starts under ${epoch.join('.')}`)
    this.guest = { epoch, link: 'alone', address: undefined, copiedMs: 0, fenceMs: undefined }
  }

  end(): void {
    if (this.guest !== undefined) this.#machine.say('its guest ends')
    this.guest = this.#tracks = undefined
    this.#changed()
  }

  losePeer(): void {
    if (this.guest?.link === 'catching-up') this.guest.link = 'broken'
  }

  losePower(): void {
    this.end()
    if (this.copy !== undefined) this.copy.session = undefined
  }

  /** Lets the running guest complete one write, unless its link to the synchronous copy blocks writes. */
  write(): void {
    const { disk, guest } = this
    const { truth, world } = this.#machine.site
    if (guest === undefined || disk === undefined || guest.link === 'broken') return
    if (guest.link !== 'paired') return void (disk.last = truth.acknowledge(this.#machine, disk))
    const copy = this.#target(guest.address)
    if (copy === 'silent' && world.nowMs - guest.copiedMs < HANG_MS) return
    if (typeof copy === 'string') return this.#enter(guest, 'broken')
    guest.copiedMs = world.nowMs
    disk.last = truth.acknowledge(this.#machine, disk)
    this.#send(disk, copy)
  }

  links(life: Life, isFound: () => boolean): Links {
    const { site } = this.#machine
    const change = <T>(done: Done<T>, run: (guest: Guest, disk: Disk) => Outcome<T>): void => {
      const { guest } = this
      this.#later(life, done, () =>
        guest !== undefined && guest === this.guest && this.disk
          ? run(guest, this.disk)
          : refused('no guest'),
      )
    }
    return {
      of: () => {
        const { guest } = this
        if (guest === undefined || !isFound()) return undefined
        return { state: guest.link, tracks: this.#tracks?.copy, isFenced: guest.fenceMs !== undefined }
      },
      onChange: (handler) => void (this.#changed = () => life.run(() => handler(VM.id))),
      track: (_, copy, done) =>
        change(done, ({ link }, { last }) =>
          link === 'alone' ? ok(void (this.#tracks = { copy, since: last })) : refused('it is linked'),
        ),
      pair: (_, address, done) => {
        if (this.guest?.link !== 'alone') return done(refused('it is not alone'))
        this.guest.address = address
        this.#enter(this.guest, 'catching-up')
        change(done, (guest, disk) => {
          if (guest.link !== 'catching-up' || guest.address !== address) return refused('it was unpaired')
          const copy = this.#target(address)
          this.#enter(guest, typeof copy === 'string' ? 'alone' : 'paired')
          if (typeof copy === 'string') return refused(`its copy is ${copy}`)
          guest.copiedMs = site.world.nowMs
          this.#send(disk, copy)
          return ok(0)
        })
      },
      unpair: (_, done) =>
        void life.clock.after(this.unpairMs, () =>
          change(done, (guest) => (this.runs ? ok(this.#enter(guest, 'alone')) : refused('it is frozen'))),
        ),
      fence: (_, untilMs, done) => {
        if (this.isOverdue) site.truth.freezes++
        if (this.guest) this.guest.fenceMs = untilMs === undefined ? undefined : life.worldMs(untilMs)
        this.#later(life, done, () => ok(undefined))
      },
    }
  }

  copies(life: Life): Omit<Copies, 'keepVariables'> {
    const machine = this.#machine
    const change = <T>(done: Done<T>, run: (copy: Held) => Outcome<T>): void =>
      this.#later(life, done, () => (this.copy === undefined ? refused('no copy') : run(this.copy)))
    return {
      of: () => this.copy,
      all: () => (this.copy === undefined ? [] : [this.copy]),
      create: (id, point, done) =>
        this.#later(life, done, () => {
          if (machine.isFull) return refused('its disk is full')
          const whole = { last: point.number }
          const about = { vm: VM.id, id, point, atMs: point.atMs, neededImages: [] }
          machine.say(`makes copy ${id}`)
          return ok(void (this.copy = { ...about, whole, open: whole, session: undefined }))
        }),
      open: (_, __, done) =>
        change(done, (copy) => {
          const session = String(++this.#sessions)
          machine.say('opens its copy')
          Object.assign(copy, { session, open: { ...copy.open } })
          return ok({ host: machine.id, port: 1, session, key: '00' })
        }),
      settle: (_, session, done) =>
        change(done, (copy) =>
          copy.session === session
            ? ok(void (copy.whole = copy.open))
            : failed({ code: 'STALE', what: 'the session', expected: session, found: 'another' }),
        ),
      close: (_, done) =>
        this.#later(life, done, () => ok(void Object.assign(this.copy ?? {}, { session: undefined }))),
      promote: (_, __, done) =>
        change(done, ({ id, whole }) => {
          if (this.disk !== undefined) return refused('it has disks')
          this.disk = { last: whole.last, origin: id }
          return ok(void (this.copy = undefined))
        }),
      capture: (_, done) => done(ok([])),
      remove: (_, done) =>
        this.#later(life, done, () => {
          machine.say('deletes its copy')
          return ok(void (this.copy = undefined))
        }),
    }
  }

  /**
   * Sends the tracked blocks to the synchronous copy. The copy then equals the disk only if it had all writes from
   * before the tracking began. Otherwise it is inconsistent (torn).
   */
  #send({ last }: Disk, { id, open }: Held): void {
    const tracks = this.#tracks
    open.last = tracks?.copy === id && open.last >= tracks.since ? last : TORN
    if (tracks !== undefined) tracks.since = last
  }

  #target(address: CopyAddress | undefined): Held | 'silent' | 'closed' | 'full' {
    const { site } = this.#machine
    const there = site.machine(address?.host ?? '')
    if (there === undefined || !site.reaches(this.#machine, there)) return 'silent'
    const { copy } = there.driver
    if (copy === undefined || copy.session !== address?.session) return 'closed'
    return there.isFull ? 'full' : copy
  }

  #enter(guest: Guest, link: Link['state']): void {
    guest.link = link
    this.#machine.say(`its link is ${link}`)
    this.#changed()
  }

  #later<T>(life: Life, done: Done<T>, run: () => Outcome<T>): void {
    life.clock.after(this.#machine.site.workMs(), () => done(run()))
  }
}

const refused = (why: string): Outcome<never> => failed({ code: 'HYPERVISOR', vm: VM.name, why })
