/**
 * How this host goes to sleep:
 *
 *   its VMs move ─▶ other hosts take its sole copies ─▶ others take its duties ─▶ its card is armed ─▶ `stopping` ─▶ sleep.command
 *
 * Duties go by themselves once the logs say that the host is leaving, and come back when they say that it is awake. So a failure only
 * has to be committed. After a restart of the peer all stages run again.
 *
 * Invariant: the command runs only in the process that has committed `stopping`, and only while the log still says so.
 */
import { describeFailure } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import { all, type Tasks } from '../../base/tasks.ts'
import { listed } from '../../base/text.ts'
import { type Card, openJobs, type SleepJob, type SleepRecord, WAKERS_MAX } from '../../state/sleep.ts'
import type { Context } from '../../toolkit/context.ts'
import { showPlans, startMovesCb } from '../moves/plans/plans.ts'
import { nameOfPeer } from '../../toolkit/lookup.ts'
import { votesOf } from '../mesh/raft-handlers.ts'
import { caughtUp } from '../../toolkit/old/logs.ts'
import { dutyOf, whyBound } from './duties.ts'
import { findDueCb, handOverCb } from '../hosts/hand-over.ts'
import { namesOf } from '../hosts/sole-copies.ts'
import { heldBy } from '../../state/inventory.ts'
import { whyNoRoomCb } from '../placement/sleep-placement.ts'
import { type Change, commitStep, recordOf } from './records.ts'
import { LOOK_MS } from './signals.ts'
import { awakePeers, whyStaysAwake } from './site-needs.ts'

/** A new voter has two minutes to catch up. */
const DUTIES_MS = 150_000
/** For the mesh's log and the copies of journals to get the news, before anybody misses the host. */
const NOTICE_MS = 3_000
/** A shutdown may end the command before it ends this peer. */
const SHUTDOWN_MS = 5_000

type Wakers = { readonly card: Card | undefined; readonly byPacket: PeerId[]; readonly byHook: PeerId[] }

const NO_WAKER =
  'no peer could wake it: none is on the network of its card (sleep.interface), and none has a sleep.wakeCommand'

/** What a sleep of this host would do, or why it is refused. */
export function foresee(context: Context, does: SleepJob['does'], done: Done<string[]>): void {
  const { peer: self, peerName } = context.config.identity
  const refuse = (why: string): void => done(failed({ code: 'SLEEP_REFUSED', peer: peerName, why }))
  const vms = vmsHere(context).map(({ name }) => name)
  const why = refusalOf(context) ?? (does === 'step' && vms.length > 0 ? `it has ${listed(vms)}` : undefined)
  if (why !== undefined) return refuse(why)
  const names = (peers: PeerId[]): string[] => peers.map((peer) => nameOfPeer(context, peer))
  const step = (words: string, things: string[]): string[] =>
    things.length > 0 ? [`${words} ${listed(things)}`] : []
  whyNoRoomCb(context, self, (full) => {
    if (full !== undefined) return refuse(full)
    findWakers(context, ({ byHook, byPacket, card }) => {
      if (byHook.length + byPacket.length === 0) return refuse(NO_WAKER)
      findDueCb(context, 'sleep', (copies) =>
        done(
          ok([
            ...step('move', vms),
            ...step('hand over', namesOf(copies)),
            ...step('give up its vote in', votesOf(context, self).votes),
            ...step(`arm ${card?.macs.join(', ')} for magic packets from`, names(byPacket)),
            ...step('rely on the sleep.wakeCommand of', names(byHook)),
            'run its sleep.command',
          ]),
        ),
      )
    })
  })
}

export class Departure {
  readonly turn: number
  readonly #context: Context
  readonly #tasks: Tasks
  readonly #self: PeerId
  readonly #movesVms: boolean

  constructor(context: Context, tasks: Tasks, record: SleepRecord) {
    this.turn = record.turn
    this.#context = context
    this.#tasks = tasks
    this.#self = context.config.identity.peer
    this.#movesVms = openJobs(record)[0]?.does !== 'step'
  }

  start(): void {
    this.#phase('moving', () =>
      this.#moveVms(() => this.#giveCopies(() => this.#giveDuties(() => this.#arm()))),
    )
  }

  #isAt(turn = this.turn): boolean {
    return !this.#tasks.isStopped && recordOf(this.#context, this.#self)?.turn === turn
  }

  /** Repeated while the site has no leader. */
  #commit(change: Change, then = (): void => {}, turn = this.turn): void {
    if (!this.#isAt(turn)) return
    commitStep(this.#context, this.#self, turn, change, (outcome) =>
      outcome.ok ? then() : this.#tasks.after(LOOK_MS, () => this.#commit(change, then, turn)),
    )
  }

  #phase(phase: string, then: () => void): void {
    this.#commit({ to: 'leaving', phase }, then)
  }

  #refuse(why: string, turn = this.turn): void {
    this.#commit({ to: 'awake', why }, undefined, turn)
  }

  /** A drain, which has its own timeouts. One that has begun before a restart goes on. */
  #moveVms(then: () => void): void {
    const context = this.#context
    const names = vmsHere(context).map(({ id }) => id)
    if (names.length === 0 || !this.#movesVms) return then()
    const follow = (id: string): void => {
      if (!this.#isAt()) return
      const job = showPlans(context).find((each) => each.id === id)
      if (job?.state === 'running') this.#tasks.after(LOOK_MS, () => follow(id))
      else if (job === undefined || job.state === 'done') then()
      else this.#refuse(job.error)
    }
    const drains = { id: this.#self, name: context.config.identity.peerName }
    startMovesCb(context, { names, to: 'auto', mode: 'auto', isEager: false, drains }, (started) =>
      started.ok ? follow(started.value.job) : this.#refuse(describeFailure(started.failure)),
    )
  }

  #giveCopies(then: () => void): void {
    this.#phase('copying', () =>
      handOverCb(
        this.#context,
        'sleep',
        () => this.#isAt(),
        ([left]) => {
          if (left !== undefined) this.#refuse(`no other host takes ${left.name}: ${left.why}`)
          else if (this.#isAt()) then()
        },
      ),
    )
  }

  /** A job or a replica that ends meanwhile may leave another sole copy. */
  #giveDuties(then: () => void): void {
    const isFree = (): boolean => !this.#isAt() || dutyOf(this.#context) === undefined
    this.#phase('handing over', () =>
      this.#tasks.until(DUTIES_MS, isFree, () => this.#giveCopies(then), LOOK_MS),
    )
  }

  #arm(): void {
    findWakers(this.#context, ({ byHook, byPacket, card }) => {
      const byHookAlone = (why: string): void =>
        byHook.length > 0 ? this.#stop(undefined, byHook) : this.#refuse(why)
      if (card === undefined || byPacket.length === 0) return byHookAlone(NO_WAKER)
      this.#context.ports.power.arm(card, (fault) =>
        fault === undefined ? this.#stop(card, [...new Set([...byHook, ...byPacket])]) : byHookAlone(fault),
      )
    })
  }

  #stop(card: Card | undefined, wakers: readonly PeerId[]): void {
    const context = this.#context
    const { agreement, observation, ports } = context
    const why = refusalOf(context) ?? dutyOf(context)
    if (why !== undefined) return this.#refuse(why)
    const abilities = ports.drivers.abilities()
    const sleeper = {
      ...(card && { card }),
      wakers: wakers.slice(0, WAKERS_MAX),
      timeoutMs: ports.power.timeoutMs,
      level: agreement.site.known,
      versions: observation.versions(),
      ...(abilities && { abilities: JSON.stringify(abilities) }),
    }
    // Others keep its last sample, which must not list a job as running.
    observation.publishSoon()
    // Whatever the answer, the log tells whether it was committed.
    commitStep(context, this.#self, this.turn, { to: 'stopping', sleeper }, () =>
      this.#tasks.after(NOTICE_MS, () => this.#sleep()),
    )
  }

  #sleep(): void {
    const context = this.#context
    const turn = this.turn + 1
    caughtUp(context, 'site', (read) => {
      if (!read.ok) return void this.#tasks.after(NOTICE_MS, () => this.#sleep())
      if (this.#isAt()) return this.#arm()
      if (!this.#isAt(turn) || recordOf(context, this.#self)?.state !== 'stopping') return
      // A host that is suspended may lose its power.
      context.ports.store.write([], true, () =>
        context.ports.power.sleep((fault) => {
          if (fault !== undefined)
            this.#tasks.after(SHUTDOWN_MS, () => context.isReady() && this.#refuse(fault, turn))
        }),
      )
    })
  }
}

const vmsHere = ({ agreement, config }: Context) =>
  heldBy(agreement.site.state, config.identity.peer).vms.filter(({ deleting }) => !deleting)

const refusalOf = (context: Context): string | undefined =>
  context.ports.power.canSleep
    ? (whyStaysAwake(context)(context.config.identity.peer) ?? whyBound(context))
    : 'its configuration has no sleep.command, such as [systemctl, poweroff]'

function findWakers(context: Context, done: (wakers: Wakers) => void): void {
  const { config, ports, rpc } = context
  const others = awakePeers(context).filter((peer) => peer !== config.identity.peer)
  ports.power.card(
    others.flatMap((peer) => ports.transport.hostOf?.(peer) ?? []),
    (card) => {
      const wakers: Wakers = { card, byPacket: [], byHook: [] }
      const ask = (peer: PeerId, next: () => void): void =>
        rpc.call(peer, 'sleep.means', { ...(card && { card }) }, (outcome) => {
          for (const means of ['byPacket', 'byHook'] as const)
            if (outcome.ok && outcome.value[means]) wakers[means].push(peer)
          next()
        })
      all(others, ask, () => done(wakers))
    },
  )
}
