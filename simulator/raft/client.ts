/**
 * A simulated client. It runs one operation at a time, at the member that it takes for the leader, and tries the next
 * member after a refusal. It reaches every running host, also one that is cut off from the others, which is where
 * stale answers come from.
 *
 * With a session it repeats an operation under the same serial even when the outcome of an attempt is unknown: the
 * operation takes effect once, whatever happens to the copies. Without a session such an operation stays open.
 */
import type { Random } from '../random.ts'
import type { Group } from './group.ts'
import type { History, Operation } from './history.ts'
import type { Answer, Member } from './member.ts'
import { type Command, registers } from './register.ts'
import type { Setup } from './setup.ts'
import type { Timeline } from './timeline.ts'

/** The timeout of one attempt. After it, a read goes to another member, and a write may or may not have happened. */
const ATTEMPT_US = 2_000_000
const OPERATION_US = 6_000_000
/** The pause between two attempts. */
const AGAIN_US = 50_000
const TRAVEL_US = 500
/**
 * The longest time that a client waits for one operation once members answer: to open a session, to retry, and for the
 * last attempt to time out.
 */
export const WAITS_US = ATTEMPT_US + OPERATION_US + ATTEMPT_US

type End = (type: 'ok' | 'fail' | 'info', found: number | undefined) => void

/** An operation in progress. */
type Attempting = {
  readonly operation: Operation
  readonly session: number
  readonly serial: number
  readonly untilUs: number
  readonly end: End
  /** Some attempt got no answer, so the operation may have been applied. */
  maybe: boolean
}

export class Client {
  /** Finished operations by outcome. */
  readonly ended = { ok: 0, fail: 0, info: 0 }
  /** The number of operations that failed because the group lacks their feature. */
  unreadable = 0
  busy = false
  stopped = false
  readonly #group: Group
  readonly #timeline: Timeline
  readonly #history: History
  readonly #dice: Random
  readonly #rates: Setup['clients']
  readonly #nextValue: () => number
  #process: number
  /** The member that this client believes to be the leader, or an empty string. */
  #leader = ''
  /** The id of the client's session, or 0 if no session is open. */
  #session = 0
  #serial = 0
  /** The last value seen under each key, which the next `cas` expects. */
  readonly #saw = new Map<string, number>()

  constructor(group: Group, timeline: Timeline, history: History, dice: Random, nextValue: () => number) {
    this.#group = group
    this.#timeline = timeline
    this.#history = history
    this.#dice = dice
    this.#rates = group.setup.clients
    this.#nextValue = nextValue
    this.#process = history.newProcess()
  }

  /** Makes this simulated client run random operations, with pauses, until it is stopped. */
  start(): void {
    this.#timeline.after(this.#rates.thinkUs * -Math.log(1 - this.#dice()), () => {
      if (!this.stopped) this.ask(this.#drawn(), () => this.start())
    })
  }

  ask(operation: Operation, done: (type: 'ok' | 'fail' | 'info') => void): void {
    this.busy = true
    if (operation.kind !== 'get' && this.#session === 0) return this.#open(() => this.ask(operation, done))
    const { nowUs } = this.#timeline
    const tell = this.#history.invoke(this.#process, this.#group.name, operation, nowUs)
    const end: End = (type, found) => {
      this.busy = false
      this.ended[type]++
      tell(type, found, this.#timeline.nowUs)
      this.#timeline.mix(this.#process, type.length, found ?? 0)
      if (type === 'ok' && found !== undefined) this.#saw.set(operation.key, left(operation, found))
      // After an unknown outcome, the client continues as a new process in the history, as in Jepsen.
      if (type === 'info') this.#process = this.#history.newProcess()
      done(type)
    }
    const serial = this.#serial++
    this.#attempt({
      operation,
      session: this.#session,
      serial,
      untilUs: nowUs + OPERATION_US,
      end,
      maybe: false,
    })
  }

  /** Opens a session, and retries until it succeeds. Retrying is safe, because an unused session costs nothing. */
  #open(then: () => void): void {
    this.#send(
      this.#target('put'),
      (member, answered) => member.propose({ kind: 'open' }, answered),
      (answer) => {
        if (answer?.kind === 'done') {
          this.#session = answer.index
          this.#serial = 0
          return then()
        }
        this.#leader = answer?.kind === 'refused' ? answer.leader : ''
        if (this.stopped) this.busy = false
        else this.#timeline.after(AGAIN_US, () => this.#open(then))
      },
    )
  }

  #attempt(asked: Attempting): void {
    const { operation, session, serial, untilUs, end } = asked
    const again = (leader: string): void => {
      this.#leader = leader
      if (this.#timeline.nowUs >= untilUs) return end(asked.maybe ? 'info' : 'fail', undefined)
      this.#timeline.after(AGAIN_US, () => this.#attempt(asked))
    }
    const member = this.#target(operation.kind)
    this.#send(
      member,
      (to, answered) => {
        if (operation.kind === 'get') return to.read(operation.key, answered)
        // The command acknowledges all earlier serial numbers of the client's session, because their operations were
        // answered or given up.
        const command = registers.command.encode(worded(operation))
        to.propose({ kind: 'do', session, serial, acknowledged: serial, command }, answered)
      },
      (answer) => {
        if (answer?.kind === 'refused') return again(answer.leader)
        if (answer?.kind === 'done') {
          this.#leader = member?.raft.leader ?? ''
          return end('ok', answer.value)
        }
        // Without a result the member may be gone for good, so the client forgets it as the leader.
        this.#leader = ''
        if (operation.kind === 'get') return again('')
        // An operation that needs a feature which the group has not turned on (`unreadable`) has certainly failed,
        // because every retry of it gets the same answer.
        if (answer?.kind === 'unreadable') {
          this.unreadable++
          return end('fail', undefined)
        }
        asked.maybe = true
        if (answer?.kind === 'expired') this.#session = 0
        else if (this.#rates.retries) return again('')
        end('info', undefined)
      },
    )
  }

  /**
   * Sends a request to a member.
   * @param answered Gets the answer, or undefined when no answer came in time.
   */
  #send(
    member: Member | undefined,
    ask: (member: Member, answered: (answer: Answer) => void) => void,
    answered: (answer: Answer | undefined) => void,
  ): void {
    if (member === undefined) return answered({ kind: 'refused', why: 'no member is up', leader: '' })
    let open = true
    const close = (answer: Answer | undefined): void => {
      if (open) answered(answer)
      open = false
    }
    this.#timeline.after(TRAVEL_US, () => {
      if (member.gone) return
      member.host.whenAwake(() =>
        ask(member, (answer) => this.#timeline.after(TRAVEL_US, () => close(answer))),
      )
    })
    this.#timeline.after(ATTEMPT_US, () => close(undefined))
  }

  #target(kind: Operation['kind']): Member | undefined {
    const believed = this.#group.members.get(this.#leader)
    const anywhere = kind === 'get' && this.#dice.chance(0.5)
    if (believed !== undefined && !anywhere && !believed.gone && this.#dice.chance(0.9)) return believed
    const up = this.#group.alive().filter(({ host }) => host.up)
    return up.length === 0 ? undefined : this.#dice.pick(up)
  }

  #drawn(): Operation {
    const { keys, reads } = this.#rates
    const key = `k${this.#dice.below(keys)}`
    if (this.#dice.chance(reads)) return { kind: 'get', key }
    const from = this.#saw.get(key) ?? 0
    if (this.#dice.chance(0.3)) return { kind: 'cas', key, from, to: this.#nextValue() }
    return { kind: 'put', key, value: this.#nextValue() }
  }
}

/** Converts an operation to a command. Some commands use the newest feature, whether or not the group has that feature. */
function worded(operation: Exclude<Operation, { kind: 'get' }>): Command {
  if (operation.kind === 'cas') return operation
  const { key, value } = operation
  if (value % 8 === 3) return { kind: 'set', key, value }
  return value % 8 === 5 ? { kind: 'put', key, value, mark: value } : operation
}

/** Returns the value of a key after an operation that found the value `found`. */
function left(operation: Operation, found: number): number {
  if (operation.kind === 'get') return found
  if (operation.kind === 'put') return operation.value
  return found === operation.from ? operation.to : found
}
