/**
 * Peers that hold one group's log and follow it from each other: the real cores and codecs, on virtual time, with a
 * network and disks that lose data. Members read the log from the true sequence, each with a delay of its own. All
 * others have only what peers send them. Every delivery is compared with the true sequence at once.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Entry, Snapshot } from '../../protocols/raft/types.ts'
import type { Random } from '../random.ts'
import { Violation } from '../scenario.ts'
import type { World } from '../world.ts'
import { Peer, snapshotAt } from './peer.ts'

export type FollowOptions = {
  /**
   * The number of peers in each site. The first `members` of all peers are members of the Raft group, one from each
   * site in turn.
   */
  readonly sites: readonly number[]
  readonly members: number
  readonly loss: number
  /** The number of entries that a log keeps before its snapshot. */
  readonly kept: number
}

export class Mesh {
  readonly world: World
  readonly peers: Peer[]
  /** The committed sequence: the entry with index i is at i - 1. */
  truth: Entry[] = []
  generation = 0
  /** The first index of the log's present generation. Each recovery starts a new generation. */
  generationIndex = 0
  loss: number
  readonly dice: Random
  readonly kept: number
  readonly count: (what: string) => void
  /** Pairs of sites or peers that cannot reach each other. */
  readonly cut = new Set<string>()

  constructor(world: World, { sites, members, loss, kept }: FollowOptions, moment: (what: string) => void) {
    this.world = world
    this.count = moment
    this.dice = world.random('mesh')
    this.loss = loss
    this.kept = kept
    const places = sites.flatMap((count, site) => Array.from({ length: count }, () => site))
    // The members of the Raft group are spread over the sites: the first peer of each site, then the second.
    const order = places
      .map((site, n) => ({ n, turn: n - places.indexOf(site) }))
      .sort((a, b) => a.turn - b.turn)
    const chosen = new Set(order.slice(0, members).map(({ n }) => n))
    this.peers = places.map((site, n) => new Peer(this, n, site, chosen.has(n)))
  }

  start(): void {
    for (const each of this.peers) each.start()
  }

  commit(count = 1): void {
    for (let n = 0; n < count; n++) {
      const index = this.truth.length + 1
      const term = (this.truth.at(-1)?.term ?? 1) + Number(this.dice.chance(0.05))
      const data = Uint8Array.of(this.generation, index & 255, index >> 8, this.dice.below(256))
      this.truth.push({ term, index, kind: 'normal', data })
    }
    for (const each of this.peers) if (each.member) each.catchUp()
  }

  /**
   * Simulates `raft recover`: the log of one member becomes the snapshot of a new generation, and all later entries are
   * discarded.
   */
  recover(by: Peer): void {
    this.generation++
    this.truth.length = by.disk.log.applied
    this.generationIndex = by.disk.log.applied
    by.disk.generation = this.generation
    by.compact(0)
    by.crash()
    by.start()
    this.count('recovered')
  }

  /** @throws Violation when `entry` is not the committed one at its index. */
  checkEntry(peer: string, entry: Entry): void {
    if (!isDeepStrictEqual(entry, this.truth[entry.index - 1]))
      throw new Violation('as committed', `${peer} was given another entry ${entry.index}`)
  }

  /** @throws Violation when `snapshot` is not the state that the committed entries make. */
  checkSnapshot(peer: string, snapshot: Snapshot): void {
    if (!isDeepStrictEqual(snapshot, snapshotAt(this.truth, snapshot.index)))
      throw new Violation('as committed', `${peer} was given another snapshot of ${snapshot.index}`)
  }

  reach(a: Peer, b: Peer): boolean {
    return (
      a.up &&
      b.up &&
      !this.cut.has(`site ${a.site} ${b.site}`) &&
      !this.cut.has(`site ${b.site} ${a.site}`) &&
      !this.cut.has(a.id) &&
      !this.cut.has(b.id)
    )
  }

  /** Lists the running peers that lack entries of the group's log. */
  behind(): string[] {
    return this.peers
      .filter(
        ({ up, disk }) =>
          up && (disk.generation !== this.generation || disk.log.applied !== this.truth.length),
      )
      .map(
        ({ id, disk }) =>
          `${id} at ${disk.generation}.${disk.log.applied} of ${this.generation}.${this.truth.length}`,
      )
  }
}
