/**
 * Several moves of one command: `vm move web db`, `peer drain --move-vms`. They start in the order of their dependencies, and the next
 * one starts as soon as it slows down none that runs. A move that waits for its hours needs no link, so the next one sends its data.
 *
 * Invariant: a guest changes hosts after those that it depends on. The peers see to that (`after`), also when this command has ended.
 */
import { MOVES_AHEAD_MAX } from '../../protocols/limits.ts'
import type { JobView } from '../rpc/views.ts'
import { INTERRUPTED } from './job-wait.ts'
import { type MovingVm, sortedForMove } from './move-order.ts'
import type { Session } from './session.ts'
import { runEach } from './several.ts'

/** What one move of several is told, and tells. */
export type Turn = {
  /**
   * Resolves when the move may start, with the jobs whose guests change hosts before its own; undefined after Ctrl-C.
   *
   * @param atOnce How many moves like it fit side by side. Called while the link is not full, because it measures the link.
   */
  wait(atOnce: () => Promise<number>): Promise<string[] | undefined>
  /** Its job as it is now. */
  see(job: Pick<JobView, 'id' | 'phase'>): void
}

type Started = { readonly vm: MovingVm; share: number; job?: string; isWaiting: boolean }

const VM = { name: 'vm', summary: 'VM to move', several: 'at once' } as const
/** Shares are fractions. */
const WHOLE = 1.001

export async function moveInTurns(
  session: Session,
  typed: readonly string[],
  move: (session: Session, turn: Turn) => Promise<number>,
): Promise<number> {
  const vms = await sortedForMove(session, typed)
  const batch = new Batch(session)
  const exit = await runEach(
    session,
    VM,
    (each) =>
      batch.run(vms.find((vm) => vm.typed === each.word('vm')) as MovingVm, (turn) => move(each, turn)),
    vms.map((vm) => vm.typed),
  )
  const left = vms.filter((vm) => !batch.begun.has(vm)).map(({ name }) => name)
  if (exit === INTERRUPTED && left.length > 0) session.note(`Not started: ${left.join(' ')}`)
  return exit
}

class Batch {
  readonly begun = new Set<MovingVm>()
  /** Nobody watches these moves, or all wake at the same hour: each guest waits for all before it. */
  readonly #isStrict: boolean
  readonly #isDetached: boolean
  readonly #started = new Set<Started>()
  /** Resolves when the move before has its job, or has failed. */
  #last: Promise<void> = Promise.resolve()
  #changed = Promise.withResolvers<void>()
  #isInterrupted = false

  constructor(session: Session) {
    this.#isDetached = session.has('detach')
    this.#isStrict = this.#isDetached || session.text('cutoverWindow') !== undefined
  }

  async run(vm: MovingVm, move: (turn: Turn) => Promise<number>): Promise<number> {
    const [before, begun] = [this.#last, Promise.withResolvers<void>()]
    this.#last = begun.promise
    await before
    const own: Started = { vm, share: 0, isWaiting: false }
    try {
      const exit = await move({
        wait: (atOnce) => this.#wait(own, atOnce),
        see: ({ id, phase }) => {
          Object.assign(own, { job: id, isWaiting: phase === 'waiting' })
          begun.resolve()
          this.#changed.resolve()
        },
      })
      this.#isInterrupted ||= exit === INTERRUPTED
      return exit
    } finally {
      if (!this.#isDetached) this.#started.delete(own)
      begun.resolve()
      this.#changed.resolve()
    }
  }

  async #wait(own: Started, atOnce: () => Promise<number>): Promise<string[] | undefined> {
    if (!this.#isDetached) {
      await this.#untilRoom(1 - 1 / MOVES_AHEAD_MAX)
      if (!this.#isInterrupted) own.share = 1 / (await atOnce())
      await this.#untilRoom(WHOLE - own.share)
    }
    if (this.#isInterrupted) return undefined
    const ahead = [...this.#started].filter(({ vm }) => this.#isStrict || own.vm.dependsOn.includes(vm.name))
    this.#started.add(own)
    this.begun.add(own.vm)
    return ahead.flatMap(({ job }) => job ?? []).slice(-MOVES_AHEAD_MAX)
  }

  /** Until the moves that send take no more than this share of link and CPUs. */
  async #untilRoom(share: number): Promise<void> {
    const taken = (): number =>
      [...this.#started].reduce((sum, each) => sum + (each.isWaiting ? 0 : each.share), 0)
    while (taken() > share && !this.#isInterrupted) {
      this.#changed = Promise.withResolvers()
      await this.#changed.promise
    }
  }
}
