/**
 * Restarts this peer when its site can spare it. It polls the peer for the state machine in restart-turn.ts, and
 * carries out the effects.
 */
import type { Clock, Dice } from '../../../protocols/clock.ts'
import { describeFailure } from '../../../protocols/errors.ts'
import type { Done, Outcome } from '../../../protocols/outcome.ts'
import type { Method } from '../../rpc/operations.ts'
import type { HealthView, JobView, PeerView, StatusView, VmView } from '../../rpc/views.ts'
import {
  type Effect,
  type End,
  type Event,
  newTurn,
  type Sight,
  sightOf,
  step,
  type Turn,
} from './restart-turn.ts'

export type RestartPorts = {
  readonly clock: Clock
  readonly dice: Dice
  /** Sends a request to this host's peer. Requests fail while the peer restarts. */
  ask(method: Method, params: object, done: Done<unknown>): void
  /** Runs the command that restarts the peer. `why` is its failure, or empty after success. */
  run(done: (why: string) => void): void
  /** Records that the `draining` mark in the mesh's log belongs to this restart, so that this is known after a crash. */
  hold(): void
  say(text: string): void
}

/** The polling interval. A restart of a peer takes a few seconds. */
const LOOK_MS = 1_000
const SELF = { name: 'self' }

export class Restart {
  readonly #ports: RestartPorts
  readonly #turn: Turn
  readonly #done: (how: End) => void
  #isLooking = false
  /**
   * Whether an undrain request is in flight. Polling pauses meanwhile, because that request could remove a newly set
   * `draining` mark.
   */
  #isReleasing = false

  /**
   * @param isLeft Whether an earlier restart recorded with `hold` that it marks this peer as draining, and did not end
   * cleanly.
   */
  constructor(ports: RestartPorts, waitMs: number, isLeft: boolean, done: (how: End) => void) {
    this.#ports = ports
    this.#turn = newTurn(ports.clock.nowMs(), waitMs, isLeft)
    this.#done = done
  }

  start(): void {
    if (this.#turn.phase === 'over') return
    if (!this.#isLooking && !this.#isReleasing) this.#look()
    this.#ports.clock.after(LOOK_MS, () => this.start())
  }

  /** Stops waiting at the operator's request. A restart that has begun continues. */
  interrupt(): void {
    this.#step({ kind: 'interrupted' })
  }

  #look(): void {
    this.#isLooking = true
    look(this.#ports, (sight) => {
      this.#isLooking = false
      this.#seen(sight, false)
    })
  }

  #seen(sight: Sight | undefined, confirms: boolean): void {
    if (!this.#isReleasing) this.#step({ kind: 'seen', sight, confirms })
  }

  #step(event: Event): void {
    const { clock, dice } = this.#ports
    for (const effect of step(this.#turn, event, clock.nowMs(), dice())) this.#perform(effect)
  }

  #perform(effect: Effect): void {
    const ports = this.#ports
    switch (effect.kind) {
      case 'drain': {
        const { attempt } = effect
        if (this.#turn.staysDrained !== true) ports.hold()
        if (attempt === 1) wakeSite(ports)
        return ports.ask('peer.drain', SELF, (outcome) =>
          this.#step({ kind: 'drained', attempt, why: reasonIn(outcome) }),
        )
      }
      case 'confirm':
        // The dry run serves as a read barrier: like every command for the mesh, it first brings this peer's copy of
        // the log up to date.
        return ports.ask('peer.drain', { ...SELF, dryRun: true }, (outcome) => {
          if (outcome.ok) look(ports, (sight) => this.#seen(sight, true))
          else this.#seen(undefined, true)
        })
      case 'release':
        if (this.#isReleasing) return
        this.#isReleasing = true
        return ports.ask('peer.drain', { ...SELF, undo: true }, (outcome) => {
          this.#isReleasing = false
          this.#step({ kind: 'released', why: reasonIn(outcome) })
        })
      case 'run':
        return ports.run((why) => this.#step({ kind: 'ran', why }))
      case 'say':
        return ports.say(effect.text)
      case 'end':
        return this.#done(effect.how)
    }
  }
}

/** Wakes the site's sleeping hosts, because they need the upgrade too. The restart does not wait for them. */
function wakeSite({ ask, say }: Pick<RestartPorts, 'ask' | 'say'>): void {
  ask('peer.list', {}, (outcome) => {
    const peers = outcome.ok ? (outcome.value as PeerView[]) : []
    const own = peers.find(({ self }) => self)
    for (const { draining, id, name, site, state } of peers)
      if (site === own?.site && state === 'asleep' && !draining)
        ask('peer.wake', { name: id, why: `${own.name} restarts, as for an upgrade` }, (woken) =>
          say(
            woken.ok
              ? `waking ${name}, so that it can be upgraded too`
              : `${name} stays asleep: ${reasonIn(woken)}`,
          ),
        )
  })
}

const reasonIn = (outcome: Outcome<unknown>): string => (outcome.ok ? '' : describeFailure(outcome.failure))

/** Polls the state of the peer and its site. The result is undefined if any request fails. */
export function look({ ask }: Pick<RestartPorts, 'ask'>, done: (sight: Sight | undefined) => void): void {
  const next = <T>(method: Method, params: object, use: (value: T) => void): void =>
    ask(method, params, (outcome) => (outcome.ok ? use(outcome.value as T) : done(undefined)))
  next<StatusView>('status', {}, (status) =>
    next<PeerView[]>('peer.list', {}, (peers) =>
      next<HealthView[]>('raft.health', { group: `site/${status.site}` }, (health) =>
        next<JobView[]>('job.list', {}, (jobs) =>
          next<VmView[]>('vm.list', {}, (vms) => done(sightOf({ status, peers, health, jobs, vms }))),
        ),
      ),
    ),
  )
}
