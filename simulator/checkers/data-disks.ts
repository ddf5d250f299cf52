/**
 * Checks that the disk to which a guest has written its counter stays, with at least that count, whether or not the
 * guest runs. Unlike guests.ts, it makes no exception for a restore.
 */
import type { VmId } from '../../protocols/ids.ts'
import { COUNTER_CHUNK, countOf } from '../guest.ts'
import type { SimHost } from '../host.ts'
import { Violation } from '../scenario.ts'

export class DataDisks {
  readonly #seen = new Map<VmId, { readonly host: SimHost; readonly name: string; readonly count: number }>()

  /**
   * Checks that no disk has lost the count that its guest wrote to it, and records the current counts.
   * @throws Violation
   */
  check(hosts: readonly SimHost[], mayBeDeleted: (site: string, vm: string) => boolean): void {
    for (const [vm, { count, host, name }] of this.#seen) {
      const found = countAt(host, vm)
      if (found >= count || (!host.disks.has(vm) && mayBeDeleted(host.terms.site, name))) continue
      throw new Violation(
        'data disk',
        `${name} on ${host.terms.name} had counted to ${count}, and its disk has ${found}`,
      )
    }
    for (const host of hosts)
      for (const [vm, { machine }] of host.hypervisor.host.guests) {
        const count = Math.max(countAt(host, vm), this.#seen.get(vm)?.count ?? 0)
        this.#seen.set(vm, { host, name: machine.name, count })
      }
  }
}

const countAt = ({ disks, hypervisor }: SimHost, vm: VmId): number =>
  Math.max(hypervisor.countOf(vm), countOf(disks.readChunk(vm, COUNTER_CHUNK)))
