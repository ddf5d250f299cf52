/**
 * Keeps the binding of the data folder and the mark outside it up to date while the peer runs. binding-check.ts tells
 * what they are for, and checks them once at start.
 *
 * The counters of both are raised before the peer does anything else, soon after each durable write, and when the peer
 * stops. While the mark cannot be written, the peer runs on, `godwit status` shows its folder as `unbound`, and the
 * raise is repeated.
 */
import type { Clock, Dice } from '../../../protocols/clock.ts'
import { describeFailure, type Failure } from '../../../protocols/errors.ts'
import { newUlid } from '../../../protocols/ids.ts'
import { BINDING_RAISE_MS } from '../../../protocols/limits.ts'
import { type Done, failed } from '../../../protocols/outcome.ts'
import { type Binding, bindingIn, bindingOp, type Facts, type Position } from '../../../storage/records.ts'
import type { Op, Store } from '../../../storage/store.ts'
import { Tasks } from '../../base/tasks.ts'
import { checkStore, type FoundMark, isMarkBehind, markIn, mergeFacts } from './binding-check.ts'

/** The interface to the mark file outside the data folder, and to the facts about the folder's machine and file system. */
export type MarkPort = {
  /**
   * The mark (the file outside the data folder that reveals a restored or copied folder) as it was when the folder was
   * opened. `facts` were read at the same time.
   */
  readonly found: FoundMark
  readonly facts: Facts
  /**
   * Writes the mark (the file outside the data folder that reveals a restored or copied folder), and calls `done` once
   * it is synced. A failed write leaves the old mark.
   */
  write(mark: Position, done: Done<void>): void
}

type Ports = {
  readonly clock: Clock
  readonly dice: Dice
  readonly store: Store
  readonly outside: MarkPort
}

export type BindingView = { readonly state: 'bound' | 'unbound' | 'mismatch'; readonly why: string }

export class FolderBinding {
  /** Why the peer must not act on this folder; undefined when it may. */
  readonly mismatch: string | undefined
  /** Whether the data folder had no record that binds it to a machine before this start. */
  readonly isFirst: boolean
  /**
   * The peer's store. Each durable write schedules an increment of the counter that reveals a restored or copied data
   * folder. If `mismatch` is set, all writes are refused.
   */
  readonly store: Store
  readonly #ports: Ports
  #binding: Binding | undefined
  #mark: Position | undefined
  #markFailure: string | undefined = 'its mark is not written yet'
  /**
   * The callbacks that wait for the increment of the counter that reveals a restored data folder, or undefined if no
   * increment is in progress.
   */
  #raising: (() => void)[] | undefined
  readonly #tasks: Tasks

  constructor(ports: Ports) {
    this.#tasks = new Tasks(ports.clock)
    const { store, outside } = ports
    this.#ports = ports
    this.#binding = bindingIn(store)
    this.#mark = markIn(outside.found)
    const result = checkStore(store, outside.found, outside.facts)
    this.mismatch = result.kind === 'mismatch' ? result.why : undefined
    this.isFirst = result.kind === 'first'
    this.store = {
      recovered: (prefix) => store.recovered(prefix),
      write: (batch, durable, done) => this.#write(batch, durable, done),
    }
  }

  /**
   * Raises the data folder's counter at startup, so that any earlier copy of the folder has a lower counter than the
   * mark file outside it.
   */
  start(done: () => void): void {
    this.#raise(() => done())
  }

  /**
   * Raises the data folder's counter, which reveals a restored or copied folder, a last time. The stopped peer's folder
   * is then newer than any copy made while the peer ran.
   */
  stop(done: () => void): void {
    this.#tasks.stop()
    if (this.mismatch !== undefined) return done()
    if (this.#raising === undefined) this.#raise(done)
    else this.#raising.push(() => this.#raise(done))
  }

  view(): BindingView {
    if (this.mismatch !== undefined) return { state: 'mismatch', why: this.mismatch }
    if (this.#markFailure !== undefined) return { state: 'unbound', why: this.#markFailure }
    return { state: 'bound', why: '' }
  }

  #write(batch: readonly Op[], durable: boolean, done: Done<void>): void {
    const { clock, store } = this.#ports
    const { mismatch } = this
    if (mismatch !== undefined)
      return void clock.after(0, () => done(failed({ code: 'DATA_MISMATCH', why: mismatch })))
    store.write(batch, durable, done)
    if (durable) this.#raiseLater()
  }

  #raiseLater(): void {
    this.#tasks.soon('raise', BINDING_RAISE_MS, () => {
      if (this.#raising === undefined) this.#raise(() => {})
      else this.#raiseLater()
    })
  }

  /**
   * Raises the counter that reveals a restored or copied data folder, first in the folder's own record (the binding)
   * and then in the file outside the folder (the mark). A mark that is behind is written first, so that it never falls
   * two steps behind.
   */
  #raise(done: () => void): void {
    const callbacks: (() => void)[] = [done]
    this.#raising = callbacks
    const end = (failure?: Failure): void => {
      this.#raising = undefined
      this.#markFailure = failure && describeFailure(failure).slice(0, 300)
      if (failure !== undefined) this.#raiseLater()
      for (const callback of callbacks) callback()
    }
    const binding = this.#binding
    if (binding === undefined) return this.#replaceBinding(this.#firstBinding(), end)
    if (!isMarkBehind(this.#mark, binding)) return this.#replaceBinding(this.#raised(binding), end)
    this.#writeMark(binding, (failure) =>
      failure === undefined ? this.#replaceBinding(this.#raised(binding), end) : end(failure),
    )
  }

  #replaceBinding(next: Binding, done: (failure?: Failure) => void): void {
    this.#ports.store.write([bindingOp(next)], true, (outcome) => {
      if (!outcome.ok) return done(outcome.failure)
      this.#binding = next
      this.#writeMark(next, done)
    })
  }

  #writeMark({ id, incarnation, counter }: Binding, done: (failure?: Failure) => void): void {
    const mark = { id, incarnation, counter }
    this.#ports.outside.write(mark, (outcome) => {
      if (outcome.ok) this.#mark = mark
      done(outcome.ok ? undefined : outcome.failure)
    })
  }

  #firstBinding(): Binding {
    const { clock, dice, outside } = this.#ports
    return { id: newUlid(clock.wallMs(), dice), incarnation: 1, counter: 1, ...outside.facts }
  }

  #raised(binding: Binding): Binding {
    const facts = mergeFacts(binding, this.#ports.outside.facts)
    return { ...binding, ...facts, counter: binding.counter + 1 }
  }
}
