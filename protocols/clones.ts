/**
 * Tells a clone from a restart when a connection with a peer comes from another process than before. A clone is a
 * second machine with the same identity, such as a box whose disk was copied after it had joined. This file is pure.
 *
 * Each start of a peer has a random id, and the peer shows the ids of its latest starts in each handshake. A start that
 * has ended never returns. So two machines are proved when one start is heard both before and after another one:
 *
 *   the newcomer's start is        verdict
 *   the current one                accept
 *   descended from a refused one   refuse
 *   the one before the current     evict: the current start is the clone, and the newcomer was known first
 *   any other                      ask the current start: if it answers, the newcomer is the clone; else it is a restart
 *
 * Invariant: addresses, clocks and silence never make a machine a clone.
 */
import { peerId, type PeerId } from './ids.ts'
import { list, type Of, record, text } from './shape.ts'

/** The number of starts that a peer shows. A clone that restarts more often without being seen has to be proved again. */
export const STARTS_MAX = 8
/** The most clones that are remembered for one peer, and the most peers with clones. The oldest are forgotten. */
const REFUSED_MAX = 4
const CLONED_MAX = 64

export const startId = text(16)
/** A machine, with the start at which it was last seen. `address` is an IP address or a host name, or empty behind a relay. */
const machine = record({ start: startId, address: text(256, 0) })
const cloned = record({ peer: peerId, kept: machine, refused: list(machine, REFUSED_MAX) })
export const clonedPeers = list(cloned, CLONED_MAX)

type Machine = Of<typeof machine>
export type Cloned = Of<typeof cloned>

/** What a peer remembers across restarts, so that it and others can tell clones apart. */
export type Lineage = {
  /** The ids of this peer's latest starts, the present one first. */
  readonly starts: readonly string[]
  readonly cloned: readonly Cloned[]
  save(cloned: Cloned[]): void
}

/** A peer with a clone that still connects, with the addresses of the machines. */
export type Clone = { readonly peer: PeerId; readonly kept: string; readonly refused: readonly string[] }

export type Newcomer = {
  readonly peer: PeerId
  /** The ids of its latest starts, the present one first. */
  readonly starts: readonly [string, ...string[]]
  readonly address: string
  /** When this peer began its side of the handshake. The handshake proves that the newcomer ran after that time. */
  readonly begunMs: number
}

/** `retry` refuses the connection without judging the machine. */
export type Verdict = 'accept' | 'refuse' | 'evict' | 'ask' | 'retry'

/** A clone is reported for this long after its last attempt. It dials a peer that it needs every 15 s. */
const REPORTED_MS = 5 * 60_000

type Known = { readonly current: Machine; readonly sinceMs: number; readonly before?: Machine | undefined }

export class Clones {
  readonly #known = new Map<PeerId, Known>()
  readonly #cloned: Map<PeerId, Cloned>
  readonly #refusedMs = new Map<PeerId, number>()
  /** The peers that have refused this peer as a clone, with the time of their last refusal. */
  readonly #refusers = new Map<PeerId, number>()
  readonly #save: (all: Cloned[]) => void

  /** `save` is called whenever the proved clones change, so that a restart of this peer does not let a clone in. */
  constructor(saved: readonly Cloned[], save: (all: Cloned[]) => void) {
    this.#cloned = new Map(saved.map((each) => [each.peer, each]))
    this.#save = save
  }

  /** Returns the start whose connections are accepted. */
  currentStart(peer: PeerId): string | undefined {
    return this.#known.get(peer)?.current.start
  }

  judge(newcomer: Newcomer, nowMs: number): Verdict {
    const { begunMs, peer } = newcomer
    const arrived = machineOf(newcomer)
    const known = this.#known.get(peer)
    if (known?.current.start === arrived.start) {
      this.#known.set(peer, { ...known, current: arrived })
      return 'accept'
    }
    const proved = this.#cloned.get(peer)
    const ancestor = proved && refusedAncestor(proved, newcomer)
    if (proved !== undefined && ancestor !== undefined) {
      this.#refuse(peer, proved.kept, arrived, nowMs, ancestor)
      return 'refuse'
    }
    if (known === undefined) {
      this.restarted(newcomer, nowMs)
      return 'accept'
    }
    // The last packets of a process that has ended can arrive after its successor has connected.
    if (begunMs <= known.sinceMs) return 'retry'
    if (known.before?.start !== arrived.start) return 'ask'
    this.#refuse(peer, arrived, known.current, nowMs)
    this.#known.set(peer, { current: arrived, sinceMs: nowMs })
    return 'evict'
  }

  /** Accepts a newcomer after `ask`, because the current start has not answered. */
  restarted(newcomer: Newcomer, nowMs: number): void {
    const before = this.#known.get(newcomer.peer)?.current
    // A start that does not descend from the kept machine is the operator's choice (`peer replace`), which may be the
    // former clone. If a clone is left, its next attempt is reported again.
    const kept = this.#cloned.get(newcomer.peer)?.kept
    if (kept !== undefined && !newcomer.starts.includes(kept.start)) this.#refusedMs.delete(newcomer.peer)
    this.#known.set(newcomer.peer, { current: machineOf(newcomer), sinceMs: nowMs, before })
  }

  /** Refuses a newcomer after `ask`, because the current start has answered. */
  answered(newcomer: Newcomer, nowMs: number): void {
    const kept = this.#known.get(newcomer.peer)?.current
    if (kept !== undefined) this.#refuse(newcomer.peer, kept, machineOf(newcomer), nowMs)
  }

  /** Returns the peers whose clones have tried to connect lately. */
  active(nowMs: number): Clone[] {
    return [...this.#cloned.values()]
      .filter(({ peer }) => nowMs - (this.#refusedMs.get(peer) ?? -Infinity) < REPORTED_MS)
      .map(({ kept, peer, refused }) => ({
        peer,
        kept: (this.#known.get(peer)?.current ?? kept).address,
        refused: refused.map(({ address }) => address),
      }))
  }

  /** Records whether another peer has refused this peer's latest connection, because it knows another such machine. */
  heard(peer: PeerId, isRefused: boolean, nowMs: number): void {
    if (isRefused) this.#refusers.set(peer, nowMs)
    else this.#refusers.delete(peer)
  }

  /** Returns the peers that have lately refused this peer as a clone. */
  refusers(nowMs: number): PeerId[] {
    return [...this.#refusers].flatMap(([peer, atMs]) => (nowMs - atMs < REPORTED_MS ? peer : []))
  }

  /** Records a refusal. `replaced` is an earlier start of the same clone, which the record no longer needs. */
  #refuse(peer: PeerId, kept: Machine, clone: Machine, nowMs: number, replaced?: string): void {
    this.#refusedMs.set(peer, nowMs)
    if (replaced === clone.start) return
    const others = (this.#cloned.get(peer)?.refused ?? []).filter(({ start }) => start !== replaced)
    this.#cloned.delete(peer)
    this.#cloned.set(peer, { peer, kept, refused: [...others, clone].slice(-REFUSED_MAX) })
    for (const oldest of [...this.#cloned.keys()].slice(0, -CLONED_MAX)) this.#cloned.delete(oldest)
    this.#save([...this.#cloned.values()])
  }
}

const machineOf = ({ address, starts: [start] }: Newcomer): Machine => ({ start, address })

/**
 * Returns the refused start from which a newcomer descends. The latest start that is known decides, because both
 * machines have the starts from before the copy, and one of them may still run such a start.
 */
function refusedAncestor({ kept, refused }: Cloned, { starts }: Newcomer): string | undefined {
  const isRefused = (start: string): boolean => refused.some((each) => each.start === start)
  const latest = starts.find((start) => start === kept.start || isRefused(start))
  return latest === kept.start ? undefined : latest
}
