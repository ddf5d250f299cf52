/** Bounds a wait of a transfer. */
import { GodwitError } from '../../../../protocols/errors.ts'

/** Settles as `work` does. @throws GodwitError TIMEOUT, which names `what`, when it has not after `afterMs`. The work goes on. */
export function within(work: Promise<void>, what: string, afterMs: number): Promise<void> {
  const late = Promise.withResolvers<never>()
  const timer = setTimeout(() => late.reject(new GodwitError({ code: 'TIMEOUT', what, afterMs })), afterMs)
  timer.unref()
  return Promise.race([work, late.promise]).finally(() => clearTimeout(timer))
}
