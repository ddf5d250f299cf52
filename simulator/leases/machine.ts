/** One machine of the model: what outlives its peer, and how it fails. */
import { disarm } from '../../node/features/failover/pairing/both-roles.ts'
import type { SiteCommand } from '../../node/state/site-machine.ts'
import type { Epoch } from '../../protocols/epoch.ts'
import type { Grant } from '../../storage/records.ts'
import { peerIdOf } from '../cluster.ts'
import { Driver } from './driver.ts'
import type { Log } from './logs.ts'
import { Peer } from './peer.ts'
import type { Site } from './site.ts'

const IDS = [0, 1, 2].map(peerIdOf)
/** After a suspend the keeper needs up to this long to freeze a guest. */
export const WAKE_MS = 1_000

export class Machine {
  readonly site: Site
  readonly index: number
  readonly id: string
  readonly name: string
  readonly driver: Driver
  /** Of its clock: 0.1 runs 10 % fast. */
  readonly drift: number
  peer: Peer | undefined
  /** By the index of a machine, the faults that keep packets from reaching it. */
  readonly cuts = [0, 0, 0]
  /** For how long messages to it wait in a queue. */
  queueMs = 0
  /** Its peer applies no entry before this time. */
  lagsUntilMs = 0
  hasPower = true
  isAsleep = false
  wokeMs = -Infinity
  isFull = false
  /** Its last proposals, of which the network may still have a copy. */
  proposed: readonly SiteCommand[] = []

  // Its data folder.
  records = new Map<string, Uint8Array>()
  incarnation = 0
  /** After `peer replace`, until the peer has caught up with a leader. */
  isReplaced = false
  /** The index that it had then. It acts on no older state of the log (node/cluster/data-folder/unconfirmed-grants.ts). */
  floor = 0
  /** Its grant came with a replaced folder, and no log has proved it yet. */
  isUnconfirmed = false
  grant: Grant | undefined
  promised: Epoch | undefined
  log!: Log
  /** The highest index of that log that it knows to be committed. */
  known = 0

  constructor(site: Site, index: number) {
    this.site = site
    this.index = index
    this.id = IDS[index] as string
    this.name = 'abc'.charAt(index)
    this.drift = site.dice.pick([-0.1, 0.1, site.dice() / 5 - 0.1])
    this.driver = new Driver(this)
  }

  get isAwake(): boolean {
    return this.hasPower && !this.isAsleep
  }

  /** Whether both peers run, and can talk. */
  meets(other: Machine): boolean {
    return this.peer?.isStalled === false && other.peer?.isStalled === false && this.site.reaches(this, other)
  }

  say(what: string): void {
    this.site.world.record(`${this.name}: ${what}`)
  }

  start(): void {
    if (this.peer !== undefined || !this.isAwake) return
    this.say('its peer starts')
    this.peer = new Peer(this)
    this.peer.start()
  }

  kill(): void {
    this.peer?.life.end()
    this.peer = undefined
    this.driver.losePeer()
  }

  /** As SIGTERM. */
  stop(done: () => void): void {
    const { peer } = this
    if (peer === undefined) return done()
    disarm(peer, () => {
      this.say('its peer stops')
      this.kill()
      done()
    })
  }

  cutPower(): void {
    this.kill()
    this.hasPower = this.isAsleep = false
    this.driver.losePower()
  }

  boot(): void {
    this.hasPower = true
    this.start()
  }

  suspend(): void {
    this.isAsleep = this.hasPower
    this.peer?.stall()
  }

  wake(): void {
    if (!this.isAsleep) return
    this.isAsleep = false
    this.wokeMs = this.site.world.nowMs
    this.driver.keeperWakesMs = this.wokeMs + this.site.dice() * WAKE_MS
    this.peer?.resume()
  }

  join(log: Log): void {
    this.say(`joins generation ${log.generation}`)
    // Indexes of two generations cannot be compared, so a replaced peer asks the new leader for its floor.
    this.isReplaced = this.incarnation > 0
    this.log = log
    this.known = log.states.length - 1
    this.peer?.changeLog()
  }
}
