/**
 * Pauses, resumes, resets, restarts and hot-plugs this host's guests for operators, and shuts the guests down when the
 * host goes down. None of this changes a VM's desired state.
 */
import type { Clock } from '../../protocols/clock.ts'
import type { VmId } from '../../protocols/ids.ts'
import { type Done, failed, ok } from '../../protocols/outcome.ts'
import { specOf } from '../vm/spec/stored-spec.ts'
import { endGuest, powerOff, type ShutdownPorts } from './actions.ts'
import type { LocalVm } from './local-vm.ts'
import { stopOrder } from './stop-order.ts'
import { all, orAfter, until } from '../base/tasks.ts'
import type { Drivers } from '../drivers/drivers.ts'
import type { Plugs } from '../vm/plugging.ts'
import type { Dependencies } from './wanted-state.ts'

type Ports = ShutdownPorts & {
  readonly clock: Clock
  readonly drivers: Pick<Drivers, 'of'>
  /** The VMs of this host. */
  readonly vms: () => readonly LocalVm[]
  /** Names the work on the VM that an operator's command must wait for, if any. */
  busyWith(local: LocalVm): string | undefined
  /** Names the search for running guests that a command must wait for while it is unknown whether the VM has a guest. */
  search(vm: VmId): string | undefined
  readonly whileAlone: Dependencies['whileAlone']
  readonly reconcile: () => void
}

export type HostShutdown = {
  /** The time limit for the shutdown of all guests together. */
  readonly limitMs: number
  /** Whether to kill the guests that still run after the time limit. */
  readonly kill: boolean
}

export class Power {
  readonly #ports: Ports
  #isHostEnding = false

  constructor(ports: Ports) {
    this.#ports = ports
  }

  /** Whether the host is going down. From then on, no guest is started, and only `shutDownHost` stops guests. */
  get isHostEnding(): boolean {
    return this.#isHostEnding
  }

  pause(vm: VmId, done: Done<void>): void {
    this.#whileFree(vm, 'paused', done, () => this.#ports.guests.pause(vm, done))
  }

  /** Resumes a guest. Succeeds at once if the guest is not paused. */
  resume(vm: VmId, done: Done<void>): void {
    if (this.#find(vm)?.machine?.state !== 'paused') return done(ok(undefined))
    this.#ports.guests.resume(vm, done)
  }

  reset(vm: VmId, done: Done<void>): void {
    this.#whileFree(vm, 'reset', done, () => this.#ports.guests.reset(vm, done))
  }

  /** Hot-plugs changes into a running guest. It sets no deadline, because each command to QEMU has its own. */
  plug(vm: VmId, plugs: Plugs, done: Done<void>): void {
    const { plug } = this.#ports.drivers.of(vm)
    if (plug === undefined)
      return done(failed({ code: 'UNSUPPORTED', what: 'a change of a guest that runs' }))
    this.#whileFree(vm, 'changed', done, (local) => {
      const end = plugs.changes.length > 0 ? this.#ports.whileAlone(vm, 'its disks are changed', done) : done
      if (end === undefined) return
      plug(vm, plugs, (outcome) => {
        if (outcome.ok && local.machine?.pid === outcome.value.pid) local.machine = outcome.value
        end(outcome.ok ? ok(undefined) : outcome)
      })
    })
  }

  /**
   * Shuts the guest down or kills it, after which reconciliation starts it again. Succeeds at once if there is no
   * guest.
   */
  restart(vm: VmId, kill: boolean, done: Done<void>): void {
    const found = this.#find(vm)
    if (found?.machine === undefined) return done(ok(undefined))
    // A kill need not wait for a shutdown in progress, because that operation ends with the guest.
    if (kill && found.operation === 'power-off') return this.#ports.guests.kill(vm, done)
    this.#whileFree(vm, 'restarted', done, (local) =>
      endGuest(local, kill ? 'kill' : 'power-off', this.#ports, (outcome) => {
        done(outcome)
        this.#ports.reconcile()
      }),
    )
  }

  /**
   * Shuts down all guests, each VM before the VMs that it depends on. A guest that does not react delays later guests
   * only by its share of the time. Calls `done` with the names of the guests that still run.
   */
  shutDownHost({ limitMs, kill }: HostShutdown, done: (running: string[]) => void): void {
    this.#isHostEnding = true
    const { clock, guests, vms } = this.#ports
    const endMs = clock.nowMs() + limitMs
    const running = new Set(vms().filter(({ machine }) => machine !== undefined))
    const groups = stopOrder([...running].map((local) => ({ local, ...dependencies(local) })))
    const leftMs = (): number => Math.max(0, endMs - clock.nowMs())
    const askNext = (): void => {
      const group = groups.shift()?.map(({ local }) => local)
      if (group === undefined) return until(clock, leftMs(), () => running.size === 0, finish, POLL_MS)
      const next = orAfter(clock, leftMs() / (groups.length + 1), askNext, askNext)
      for (const local of group) {
        const ended: Done<void> = (outcome) => {
          if (outcome.ok) running.delete(local)
          if (!group.some((each) => running.has(each))) next()
        }
        powerOff(local, this.#ports, ended, leftMs())
      }
    }
    const finish = (): void => {
      const left = [...running]
      if (!kill) return done(left.map(nameOf))
      all(
        left,
        (local, next: Done<void>) => guests.kill(local.vm, next),
        (ends) => done(left.filter((_, at) => ends[at]?.ok !== true).map(nameOf)),
      )
    }
    askNext()
  }

  #find(vm: VmId): LocalVm | undefined {
    return this.#ports.vms().find((each) => each.vm === vm)
  }

  #whileFree(vm: VmId, wanted: string, done: Done<void>, run: (local: LocalVm) => void): void {
    const local = this.#find(vm)
    const name = nameOf(local ?? { vm, grant: undefined })
    const busy = local?.machine === undefined ? this.#ports.search(vm) : this.#ports.busyWith(local)
    if (busy !== undefined) return done(failed({ code: 'BUSY', vm: name, by: busy }))
    if (local?.machine === undefined)
      return done(failed({ code: 'ILLEGAL_STATE', vm: name, state: 'stopped', wanted }))
    run(local)
  }
}

/** The interval of the check whether the remaining slow guests have shut down. */
const POLL_MS = 100

const nameOf = ({ vm, grant }: Pick<LocalVm, 'vm' | 'grant'>): string => grant?.name ?? vm

const dependencies = ({ vm, grant }: LocalVm): { name: string; dependsOn: readonly string[] } =>
  grant === undefined ? { name: vm, dependsOn: [] } : { name: grant.name, dependsOn: specOf(grant).dependsOn }
