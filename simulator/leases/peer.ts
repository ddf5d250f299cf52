/**
 * One peer process of the lease model: the real `PairHost` and `Standby`, and their ports
 * (node/features/failover/pairing/ports.ts).
 */
import { PairHost } from '../../node/features/failover/pairing/host.ts'
import type { NoteStore } from '../../node/features/failover/leases/notes.ts'
import type { HostPorts, StandbyPorts } from '../../node/features/failover/pairing/ports.ts'
import { Standby } from '../../node/features/failover/pairing/standby.ts'
import type { Params } from '../../node/rpc/operations.ts'
import type { SiteCommand } from '../../node/state/site-machine.ts'
import type { SiteState, SiteVm } from '../../node/state/site.ts'
import { compareEpochs } from '../../protocols/epoch.ts'
import { PROPOSE_MS } from '../../protocols/limits.ts'
import { type Done, failed, ok, type Outcome } from '../../protocols/outcome.ts'
import { orAfter } from '../../protocols/tasks.ts'
import { Life } from '../peer-process.ts'
import type { Machine } from './machine.ts'
import { Reconciler } from './reconciler.ts'
import { VM } from './vm.ts'
import { FEATURE_LEVEL } from '../../protocols/features.ts'
import { because } from '../../protocols/causes.ts'

/** The time after which a silent peer counts as lost. */
const LOST_MS = 8_000
const CALL_MS = 5_000
/** The longest time that a starting peer needs to find its guests. REPLAY_MS is the longest time to apply its log again. */
const START_MS = 300
const REPLAY_MS = 1_500

export class Peer {
  readonly life: Life
  readonly host: PairHost
  readonly standby: Standby
  readonly reconciler: Reconciler
  /** The site's log, as far as this peer has applied it. */
  readonly view: { state: SiteState; appliedIndex: number; level: number; heardLeader(): string }
  /** The time until which this peer, as a deposed leader, still believes that it leads. */
  leadsUntilMs = 0
  isStalled = false
  readonly #machine: Machine
  /** The time at which each machine was last heard, by its index. */
  readonly #heardMs: number[]
  readonly #isConnected = [false, false, false]
  #isFound = false

  constructor(machine: Machine) {
    const { dice, world } = machine.site
    this.#machine = machine
    this.life = new Life(world, { drift: machine.drift })
    this.#heardMs = [world.nowMs, world.nowMs, world.nowMs]
    // A restarted peer begins at a random earlier index, as if it applied the log again from a snapshot.
    const appliedIndex = dice.below(machine.known + 1)
    const state = machine.log.states[appliedIndex] as SiteState
    this.view = { state, appliedIndex, level: FEATURE_LEVEL, heardLeader: () => this.#leader()?.id ?? '' }
    machine.lagsUntilMs = Math.max(machine.lagsUntilMs, world.nowMs + dice() * REPLAY_MS)
    this.reconciler = new Reconciler(machine, this)
    this.host = new PairHost(this.#hostPorts())
    this.standby = new Standby(this.#standbyPorts())
  }

  get record(): SiteVm {
    return this.view.state.vms[VM.id] as SiteVm
  }

  get isReady(): boolean {
    return this.#isFound && !this.#machine.isReplaced && this.view.appliedIndex >= this.#machine.floor
  }

  get isCaughtUp(): boolean {
    return this.view.appliedIndex === this.#machine.log.states.length - 1
  }

  start(): void {
    this.life.clock.after(this.#machine.site.dice() * START_MS, () => (this.#isFound = true))
    if (!this.#machine.site.hosts.includes(this.#machine)) return
    this.host.start()
    this.standby.start()
  }

  stall(): void {
    this.isStalled = true
    this.life.pause()
  }

  resume(): void {
    if (this.#machine.isAsleep) return
    this.isStalled = false
    this.life.resume()
  }

  tick(): void {
    const machine = this.#machine
    if (this.isStalled) return
    for (const other of machine.site.machines) {
      const isConnected = machine.meets(other)
      if (isConnected) this.#heardMs[other.index] = machine.site.world.nowMs
      if (isConnected && !this.#isConnected[other.index] && other !== machine) this.host.renew()
      this.#isConnected[other.index] = isConnected
    }
    this.apply()
    if (machine.isReplaced && this.isCaughtUp && this.#leader() === machine.log.leader && machine.log.leader)
      Object.assign(machine, { isReplaced: false, floor: this.view.appliedIndex })
    this.reconciler.run()
  }

  apply(): void {
    const { known, lagsUntilMs, site } = this.#machine
    if (this.view.appliedIndex < known && site.world.nowMs >= lagsUntilMs) this.changeLog()
  }

  changeLog(): void {
    const { known, log } = this.#machine
    Object.assign(this.view, { appliedIndex: known, state: log.states[known] })
    this.host.update()
    this.reconciler.run()
  }

  propose(command: SiteCommand, done: Done<unknown>): void {
    const leader = this.#leader()
    this.#machine.proposed = [...this.#machine.proposed.slice(-2), command]
    this.#ask(leader, PROPOSE_MS, done, (there, answer) => {
      const outcome = there.#machine.site.logs.commit(there.#machine, command)
      if (outcome !== undefined) answer(outcome)
    })
  }

  #leader(): Machine | undefined {
    const machine = this.#machine
    const { leader } = machine.log
    if (leader !== undefined && machine.meets(leader)) return leader
    return machine.site.world.nowMs < this.leadsUntilMs ? machine : undefined
  }

  #ask(
    to: Machine | undefined,
    afterMs: number,
    done: Done<never>,
    serve: (there: Peer, answer: Done<unknown>) => void,
  ): void {
    const from = this.#machine
    const late = (): void => done(failed({ code: 'TIMEOUT', what: 'a request', afterMs }))
    const end = orAfter(this.life.clock, afterMs, late, done as Done<unknown>)
    if (to === undefined) return
    const answer = (outcome: Outcome<unknown>): void =>
      from.site.send(to, from, () => this.life.alive && end(outcome))
    from.site.send(from, to, () => to.peer && serve(to.peer, answer))
  }

  /** Serves a request to the standby, as node/features/failover/standby.ts does. */
  #serve(method: string, params: unknown, done: Done<unknown>): void {
    const { life, standby } = this
    if (method === 'pair.renew') return done(ok(standby.renew((params as Params<'pair.renew'>).leases)))
    if (method === 'pair.open') return standby.open(params as Params<'pair.open'>, done)
    if (method === 'pair.waive')
      return standby.waive(params as Params<'pair.waive'>, (outcome) =>
        done(outcome.ok ? ok({ isWaived: outcome.value }) : outcome),
      )
    this.#machine.driver.copies(life).settle(VM.id, (params as Params<'pair.settle'>).session, done)
  }

  #sharedPorts(): Pick<HostPorts, keyof HostPorts & keyof StandbyPorts> {
    const machine = this.#machine
    return {
      self: machine.id,
      incarnation: machine.incarnation,
      clock: this.life.clock,
      store: this.#store(),
      events: { record: (kind: string) => machine.say(kind) } as HostPorts['events'],
      site: this.view,
      propose: (command, done) => this.propose(command, done),
      isReady: () => this.isReady,
      nameOf: (peer) => machine.site.machine(peer)?.name ?? '',
      changed: () => {},
    }
  }

  #hostPorts(): HostPorts {
    const machine = this.#machine
    const { driver, site } = machine
    const isLost = ({ index }: Machine): boolean =>
      index !== machine.index && site.world.nowMs - (this.#heardMs[index] ?? 0) > LOST_MS
    return {
      ...this.#sharedPorts(),
      dice: site.dice,
      links: driver.links(this.life, () => this.#isFound),
      rpc: {
        call: (peer, method, params, done, { timeoutMs = CALL_MS } = {}) =>
          this.#ask(site.machine(peer), timeoutMs, done, (there, answer) =>
            there.#serve(method, params, answer),
          ),
      },
      grants: () => (machine.grant === undefined ? [] : [machine.grant]),
      wishOf: () => site.wish,
      whyAlone: () => undefined,
      whyAway: (host) =>
        isLost(site.machine(host) ?? machine) ? because('temporary', 'is lost') : undefined,
      choose(_, { preferred }, except) {
        const able = site.hosts.filter((each) => !except.includes(each.id) && !isLost(each))
        const host = able.find(({ id }) => preferred.includes(id)) ?? able[0]
        return host === undefined ? because('no-standby', 'no other host is there') : { host: host.id }
      },
      whyNoMajority() {
        const { voters } = machine.log
        const others = voters.filter((each) => each !== machine && !isLost(each))
        return 2 * others.length > voters.length
          ? undefined
          : because('no-witness', 'its site has no majority without its host')
      },
      seed: (vm, done) =>
        void this.life.clock.after(site.workMs(), () => {
          const disk = driver.disk
          const epoch = machine.grant?.epoch
          if (disk === undefined || epoch === undefined)
            return done(failed({ code: 'NOT_FOUND', what: 'VM', name: vm }))
          const about = { vm, epoch, atMs: 0, cause: 'pair', lineage: [], guest: 'running' as const }
          done(ok({ ...VM, ...about, number: disk.last }))
        }),
    }
  }

  #standbyPorts(): StandbyPorts {
    const machine = this.#machine
    const { clock } = this.life
    return {
      ...this.#sharedPorts(),
      isReady: () => this.isReady && !this.reconciler.isWriting,
      copies: machine.driver.copies(this.life),
      fetch(_, __, done) {
        const timer = clock.after(machine.site.workMs(), () => done(ok(undefined)))
        return { release: () => timer.cancel() }
      },
      unpack: (_, done) => done(ok(undefined)),
      highestEpoch: () =>
        [this.record.epoch, machine.grant?.epoch, machine.promised]
          .filter((epoch) => epoch !== undefined)
          .toSorted(compareEpochs)
          .at(-1),
      hasGrant: () => machine.grant !== undefined,
      isGone: () => this.reconciler.hasDisks,
    }
  }

  /** Returns the peer's store. A write that a crash interrupts may or may not be on the disk. */
  #store(): NoteStore {
    const machine = this.#machine
    const { records, site } = machine
    return {
      recovered: (prefix) => [...records].filter(([key]) => key.startsWith(prefix)),
      write: (batch, _, done) => {
        const { isFull } = machine
        const apply = (): void => {
          for (const op of isFull ? [] : batch)
            if (op.kind === 'put') records.set(op.key, op.value)
            else if (op.kind === 'del') records.delete(op.key)
        }
        if (site.dice.chance(0.5)) apply()
        this.life.clock.after(site.workMs(), () => {
          apply()
          done(isFull ? failed({ code: 'DISK_FULL', path: machine.name }) : ok(undefined))
        })
      },
    }
  }
}
