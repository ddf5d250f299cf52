/**
 * Keeps a bug within the stream in which it happens. The stream's other end sees a lost link, which every protocol
 * survives.
 */
import { type Failure, failureOf, GodwitError } from '../../../protocols/errors.ts'
import type { Channel } from '../../../protocols/transport.ts'

export type ReportBug = (error: unknown) => void

/**
 * Wraps callbacks so that a bug in one is reported, and calls `end`. A GodwitError is rethrown, so that the sender of
 * the frame is blamed.
 */
export const guardWith =
  (report: ReportBug, end: (failure: Failure) => void) =>
  <A extends unknown[]>(callback: (...args: A) => void) =>
  (...args: A): void => {
    try {
      callback(...args)
    } catch (error) {
      if (error instanceof GodwitError) throw error
      report(error)
      end(failureOf(error))
    }
  }

/**
 * Guards the handlers that the channel gets from now on. The `onClose` handler has no guard, because nothing could
 * clean up after it.
 */
export function guardChannel(channel: Channel, report: ReportBug): Channel {
  const guard = guardWith(report, () => channel.close())
  const onFrame = channel.onFrame.bind(channel)
  const onDrain = channel.onDrain.bind(channel)
  channel.onFrame = (handler) => onFrame(guard(handler))
  channel.onDrain = (handler) => onDrain(guard(handler))
  return channel
}
