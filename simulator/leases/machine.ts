/** One machine of the lease model: the state that outlives its peer, and the ways in which it fails. */
import { disarm } from '../../node/features/failover/roles.ts'
import type { SiteCommand } from '../../node/state/site-machine.ts'
import type { Epoch } from '../../protocols/epoch.ts'
import type { Grant } from '../../storage/records.ts'
import { peerIdOf } from '../cluster.ts'
import { Driver } from './driver.ts'
import type { Log } from './logs.ts'
import { Peer } from './peer.ts'
import type { Site } from './site.ts'

const IDS = [0, 1, 2].map(peerIdOf)
/**
 * After a suspend of the host, a guest's parent process (the keeper) needs up to this long to freeze a guest whose
 * lease has expired.
 */
export const WAKE_MS = 1_000

export class Machine {
  readonly site: Site
  readonly index: number
  readonly id: string
  readonly name: string
  readonly driver: Driver
  /** The drift of the machine's clock. With 0.1, the clock runs 10 % fast. */
  readonly drift: number
  peer: Peer | undefined
  /** For each machine by index, the number of faults that block this machine's packets to it. */
  readonly cuts = [0, 0, 0]
  /** The time for which messages to this machine wait in a queue. */
  queueMs = 0
  /** The time before which this machine's peer applies no log entry. */
  lagsUntilMs = 0
  hasPower = true
  isAsleep = false
  wokeMs = -Infinity
  isFull = false
  /** The machine's last proposals, which the network may still deliver late. */
  proposed: readonly SiteCommand[] = []

  // The following fields model the machine's data folder.
  records = new Map<string, Uint8Array>()
  incarnation = 0
  /** Whether the peer has yet to catch up with a leader after `peer replace`. */
  isReplaced = false
  /**
   * The log index at which the peer caught up after `peer replace`. The peer acts on no older state of the log
   * (node/cluster/data-folder/unconfirmed-grants.ts).
   */
  floor = 0
  /**
   * Whether the machine's grant to run the VM came from a restored data folder (`peer replace`), and no log has
   * confirmed it yet.
   */
  isUnconfirmed = false
  grant: Grant | undefined
  promised: Epoch | undefined
  log!: Log
  /** The highest index of `log` that this machine knows to be committed. */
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

  /** Stops the peer gracefully, as SIGTERM does. */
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
    // Indexes of two generations cannot be compared, so a replaced peer has to catch up with the new leader again.
    this.isReplaced = this.incarnation > 0
    this.log = log
    this.known = log.states.length - 1
    this.peer?.changeLog()
  }
}
