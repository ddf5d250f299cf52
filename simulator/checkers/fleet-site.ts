/**
 * Checks, at each entry of a site's log, the promises to the site's local operators: their changes stay, their project
 * does not exceed its quota, and a queued command is carried out once. It reads only the VMs, not the internal state of
 * fleets, quotas or the queue.
 */
import type { SiteVm } from '../../node/state/site.ts'
import { agreedSpec } from '../../node/state/vm-spec.ts'
import type { SimHost } from '../host.ts'
import { Violation } from '../scenario.ts'

export type Aspect = keyof typeof ASPECTS
const ASPECTS = {
  memory: (vm?: SiteVm) => vm && agreedSpec(vm).memoryMiB,
  // The power state is read from the guest as well as from the site's log, because without a leader the host
  // acknowledges a stop and the log learns of it later (node/reconcile/wishes.ts).
  power: (vm: SiteVm | undefined, hosts: readonly SimHost[]) =>
    vm && (hosts.some(({ hypervisor }) => hypervisor.host.guests.has(vm.id)) ? vm.wanted : 'stopped'),
  presence: (vm?: SiteVm) => vm !== undefined,
}

type Change = {
  readonly vm: string
  readonly aspect: Aspect
  acknowledged: unknown
  /** The values that were requested without an answer, and so may take effect at any time. */
  readonly open: unknown[]
}
/** The effect of a queued command. It is recognised by a memory size that no other command gives this VM. */
export type QueuedEffect = {
  readonly vm: string
  readonly memoryMiB: number
  times: number
  readonly onSeen: () => void
}

export class FleetSite {
  readonly name: string
  readonly hosts: readonly SimHost[]
  readonly queued = new Map<string, QueuedEffect>()
  /** The site's VMs by name, as of the newest entry that any of its hosts has applied. */
  vms = new Map<string, SiteVm>()
  readonly #quotaMiB: number
  readonly #changes = new Map<string, Change>()
  #index = 0

  /** @param quotaMiB The memory quota of the project to which all VMs of the site belong. */
  constructor(name: string, hosts: readonly SimHost[], quotaMiB: number) {
    this.name = name
    this.hosts = hosts
    this.#quotaMiB = quotaMiB
  }

  /**
   * Records a requested change. `lasts` means that the fleet must not undo it.
   * @returns A function to call when the change is acknowledged.
   */
  asked(vm: string, aspect: Aspect, value: unknown, lasts: boolean): () => void {
    const change = this.#changes.get(`${vm} ${aspect}`) ?? { vm, aspect, acknowledged: undefined, open: [] }
    this.#changes.set(`${vm} ${aspect}`, change)
    change.open.push(value)
    const before = change.acknowledged
    return () => {
      // Of two commands that overlap, either may be the later one in the log.
      if (change.acknowledged !== before) return
      if (change.open.length === 1) change.open.pop()
      change.acknowledged = lasts ? value : undefined
    }
  }

  mayBeDeleted(vm: string): boolean {
    return this.#changes.has(`${vm} presence`)
  }

  /**
   * Checks the site's state whenever a host has applied a newer entry.
   * @throws Violation
   */
  check(): void {
    for (const { node } of this.hosts) {
      const group = node?.context.agreement.site
      if (group === undefined || group.appliedIndex <= this.#index) continue
      const before = this.vms
      const all = Object.values(group.state.vms)
      this.#index = group.appliedIndex
      this.vms = new Map(all.filter(({ deleting }) => !deleting).map((vm) => [vm.name, { ...vm }]))
      const usedMiB = all.reduce((sum, vm) => sum + agreedSpec(vm).memoryMiB, 0)
      if (usedMiB > this.#quotaMiB)
        throw new Violation('quota', `the VMs of ${this.name} have ${usedMiB} of ${this.#quotaMiB} MiB`)
      this.#checkChanges()
      this.#checkQueued(before)
    }
  }

  #checkChanges(): void {
    for (const { acknowledged, aspect, open, vm } of this.#changes.values()) {
      const found = ASPECTS[aspect](this.vms.get(vm), this.hosts)
      if (acknowledged === undefined || found === acknowledged || open.includes(found)) continue
      if (found === undefined && this.mayBeDeleted(vm)) continue
      throw new Violation(
        'local change',
        `${aspect} of ${this.name}/${vm} was set to ${JSON.stringify(acknowledged)}, and is ${found}`,
      )
    }
  }

  #checkQueued(before: ReadonlyMap<string, SiteVm>): void {
    for (const [job, effect] of this.queued) {
      const [was, is] = [before, this.vms].map(
        (vms) => ASPECTS.memory(vms.get(effect.vm)) === effect.memoryMiB,
      )
      if (was || !is) continue
      if (++effect.times > 1)
        throw new Violation('once', `job ${job} has changed ${this.name}/${effect.vm} twice`)
      effect.onSeen()
    }
  }
}
