/**
 * One capture of a VM at a time: two would end each other's access to the disks. A move does not wait for a recovery point. It ends the
 * point's capture, which fails with BUSY; the chunks that it has stored stay.
 */
import { GodwitError } from '../../../../../protocols/errors.ts'
import type { VmId } from '../../../../../protocols/ids.ts'
import type { Moment } from '../../../moment.ts'

/** Ends a capture, and resolves when it has let go of the guest. @param by What needs the guest, for people. */
export type Preempt = (by: string) => Promise<void>

/** Of a recovery point. */
export type Turn = { readonly moment: Moment; readonly signal: AbortSignal; readonly preempt: Preempt }

export class CaptureTurns {
  readonly #running = new Map<VmId, Turn | undefined>()

  /** @param moment Undefined for a move. */
  async run<T>(
    vm: VmId,
    moment: Moment | undefined,
    work: (turn: Turn | undefined) => Promise<T>,
  ): Promise<T> {
    if (moment === undefined) await this.#running.get(vm)?.preempt('its move')
    if (this.#running.has(vm)) throw new GodwitError({ code: 'BUSY', vm, by: 'another capture of its disks' })
    const [stopping, ended] = [new AbortController(), Promise.withResolvers<void>()]
    const { signal } = stopping
    const preempt: Preempt = (by) => {
      stopping.abort(new GodwitError({ code: 'BUSY', vm, by }))
      return ended.promise
    }
    const turn = moment && { moment, signal, preempt }
    this.#running.set(vm, turn)
    try {
      return await work(turn)
    } catch (error) {
      throw signal.aborted ? signal.reason : error
    } finally {
      this.#running.delete(vm)
      ended.resolve()
    }
  }
}
