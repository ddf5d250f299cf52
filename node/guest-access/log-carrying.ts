/** A hypervisor that takes the serial logs of its VMs along when they move (moved-logs.ts). */
import type { Hypervisor } from '../drivers/hypervisor.ts'
import type { MovedLogs } from './moved-logs.ts'

export function carryingLogs<T extends Hypervisor>(hypervisor: T, logs: MovedLogs): T {
  const own: Pick<Hypervisor, 'start' | 'wake' | 'forget'> = {
    // The guest does not wait for it: the earlier log lies in a file of its own.
    start: (machine, done) => {
      hypervisor.start(machine, (outcome) => {
        done(outcome)
        if (outcome.ok) logs.fetch(machine.vm, machine.epoch, () => {})
      })
    },
    wake: (vm, epoch, done, paused) => {
      const woken: typeof done = (outcome) => {
        done(outcome)
        if (outcome.ok) logs.fetch(vm, epoch, () => {})
      }
      hypervisor.wake(vm, epoch, woken, paused)
    },
    forget: (vm, done) => logs.keep(vm, () => hypervisor.forget(vm, done)),
  }
  return new Proxy(hypervisor, {
    get: (target, key) => {
      if (Object.hasOwn(own, key)) return own[key as keyof typeof own]
      const value: unknown = Reflect.get(target, key, target)
      return typeof value === 'function' ? value.bind(target) : value
    },
  })
}
