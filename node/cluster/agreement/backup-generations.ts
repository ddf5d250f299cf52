/**
 * Holds back a generation that was recovered from a backup until it may replace the older generation.
 *
 * `raft recover` on a data folder that was restored from a backup starts a generation from a state of any age. Hosts
 * that joined after the backup may be a majority of the older generation, and still have a leader. They would
 * quarantine their logs for the new generation, so the new generation sends nothing at first:
 *
 *   unsettled ──a peer answers for a generation that has a leader──────────────────────▶ this log gives way to that generation
 *       └─────a peer answers that the older generation cannot elect a leader without this peer──▶ settled: the generation is
 *                                                                        registered, takes members, and replaces older logs
 *
 * "No leader" alone does not settle it: the older generation may be in the middle of an election, or lead on the other
 * side of a partition. A peer that reaches nobody stays unsettled, and leads its group alone.
 */
import type { Clock } from '../../../protocols/clock.ts'
import type { Code } from '../../../protocols/errors.ts'
import { REQUEST_MS } from '../../../protocols/limits.ts'
import type { Outcome } from '../../../protocols/outcome.ts'
import { membersOf } from '../../../protocols/raft/configuration.ts'
import type { Transport } from '../../../protocols/transport.ts'
import { type Routine, Runner, suspend } from '../../base/routine.ts'
import type { Rpc } from '../../rpc/rpc.ts'
import { isFromBackup, type Recovering } from '../../state/recovery.ts'
import type { Group } from '../raft/group.ts'
import { SingleFlight } from '../../base/single-flight.ts'
import type { Answer } from '../../rpc/operations.ts'

type Successor = Pick<
  Group<Recovering, never>,
  'name' | 'member' | 'generation' | 'state' | 'status' | 'giveWay'
>

/** The failure codes with which a member answers if its group has no leader, or a leader without a majority. */
const NOT_LED = new Set<Code>(['NO_LEADER', 'NO_QUORUM', 'NOT_LEADER', 'TIMEOUT'])

type Ports = {
  readonly clock: Clock
  readonly transport: Pick<Transport, 'connected' | 'self'>
  readonly rpc: Pick<Rpc, 'call'>
}

export class BackupGenerations {
  readonly #groups: readonly Successor[]
  readonly #ports: Ports
  readonly #runner: Runner
  readonly #asking = new SingleFlight()
  readonly #settled = new Set<string>()

  constructor(groups: readonly Successor[], ports: Ports) {
    this.#groups = groups
    this.#ports = ports
    this.#runner = new Runner(ports.clock)
  }

  /** Whether other peers may learn of this peer's log of a group. */
  isSettled(name: string): boolean {
    const group = this.#groups.find((each) => each.name === name)
    return group === undefined || this.#settled.has(name) || !isAlone(group)
  }

  /**
   * Asks the connected peers whether the older history still has a leader, for each Raft group that was recovered from
   * a backup and is still held back. It is called periodically.
   */
  look(): void {
    for (const group of this.#groups) {
      if (this.isSettled(group.name)) continue
      for (const peer of this.#ports.transport.connected())
        this.#asking.run(`${group.name} ${peer}`, (done) => this.#runner.run(this.#ask(group, peer), done))
    }
  }

  *#ask(group: Successor, peer: string): Routine {
    const { rpc, transport } = this.#ports
    const { generation, name } = group
    const isOver = (): boolean => group.generation !== generation || this.isSettled(name)
    // A leader answers a read only while a majority follows it.
    const read = yield* suspend<Outcome<Answer<'raft.read'>>>((resume) =>
      rpc.call(peer, 'raft.read', { group: name }, resume, { timeoutMs: REQUEST_MS }),
    )
    if (read.ok && !isOver()) group.giveWay(read.value.generation)
    if (read.ok || !NOT_LED.has(read.failure.code)) return
    const question = { group: name, without: transport.self }
    const answer = yield* suspend<Outcome<Answer<'raft.electable'>>>((resume) =>
      rpc.call(peer, 'raft.electable', question, resume, { timeoutMs: REQUEST_MS }),
    )
    if (answer.ok && !answer.value.electable && !isOver()) this.#settled.add(name)
  }
}

/** Returns whether this member started the generation from a backup, and is still its only member. */
const isAlone = (group: Successor): boolean =>
  isFromBackup(group.state, group.member) &&
  membersOf(group.status().configuration).every((each) => each === group.member)
