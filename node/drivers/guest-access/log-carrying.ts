/** Makes the guests of all drivers take their serial logs along when they move (moved-logs.ts). */
import type { Guests } from '../guests.ts'
import type { MovedLogs } from './moved-logs.ts'

/**
 * Wraps `start`, `wake` and `forget` to fetch and keep serial logs. A start does not wait for the earlier log, which
 * goes into a separate file.
 */
export function carryLogs(guests: Guests, logs: MovedLogs): void {
  const plain = { ...guests }
  guests.start = (machine, done) =>
    plain.start(machine, (outcome) => {
      done(outcome)
      if (outcome.ok) logs.fetch(machine.vm, machine.epoch, () => {})
    })
  guests.wake = (vm, epoch, done, paused) => {
    const woken: typeof done = (outcome) => {
      done(outcome)
      if (outcome.ok) logs.fetch(vm, epoch, () => {})
    }
    plain.wake(vm, epoch, woken, paused)
  }
  guests.forget = (vm, done) => logs.keep(vm, () => plain.forget(vm, done))
}
