/**
 * Allows only one capture of a VM's disks at a time, because two captures would end each other's access to the disks. A
 * move does not wait for a recovery point. It aborts the point's capture, which fails with BUSY and leaves its stored
 * chunks in place.
 */
import { GodwitError } from '../../../../../protocols/errors.ts'
import type { VmId } from '../../../../../protocols/ids.ts'
import type { Moment } from '../../../moment.ts'

/**
 * Aborts a capture, and resolves when the capture has released the guest.
 * @param by The operation that needs the guest, as text for the error message.
 */
export type Preempt = (by: string) => Promise<void>

/** The handle of a running capture for a recovery point, through which the capture can be aborted. */
export type Turn = { readonly moment: Moment; readonly signal: AbortSignal; readonly preempt: Preempt }

export class CaptureTurns {
  readonly #running = new Map<VmId, Turn | undefined>()

  /**
   * Runs `work` as the VM's only capture.
   * @param moment The options of a recovery point, or undefined for a move.
   */
  async run<T>(
    vm: VmId,
    moment: Moment | undefined,
    work: (turn: Turn | undefined) => Promise<T>,
  ): Promise<T> {
    if (moment === undefined) await this.#running.get(vm)?.preempt('its move')
    if (this.#running.has(vm)) throw new GodwitError({ code: 'BUSY', vm, by: 'another capture of its disks' })
    const stopping = new AbortController()
    const ended = Promise.withResolvers<void>()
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
