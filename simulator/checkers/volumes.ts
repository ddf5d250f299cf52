/**
 * Checks volumes by having guests write stamps to them. Each guest must find the stamp that was written last, by
 * whichever VM, and no two guests may have the same volume.
 */
import { slotted } from '../../node/vm/disk-slots.ts'
import { specOf } from '../../node/vm/stored-spec.ts'
import type { Cluster } from '../cluster.ts'
import type { Disk } from '../disks.ts'
import { COUNTER_CHUNK } from '../guest.ts'
import { Violation } from '../scenario.ts'

/** The volumes of guests that run. */
export function openVolumes({ hosts }: Cluster): { name: string; vm: string; disk: Disk }[] {
  return hosts.flatMap(({ disks, hypervisor, node }) =>
    hypervisor.runningGuests().flatMap(({ vm }) => {
      const spec = node?.context.vms.startedSpec(vm)
      return (spec === undefined ? [] : slotted(specOf({ spec }))).flatMap(({ slot, volume: name }) => {
        const disk = disks.shelf.vms.get(vm)?.[slot]
        return name === undefined || disk === undefined ? [] : { name, vm, disk }
      })
    }),
  )
}

const STAMP_BYTES = 32

/** Returns the stamp (the test data that a guest wrote last) on a disk, or an empty string for a blank disk. */
export const stampOn = ({ counter, written }: Disk): string =>
  Buffer.from((written.get(COUNTER_CHUNK) ?? counter)?.subarray(0, STAMP_BYTES) ?? [])
    .toString()
    .trim()

export function stamp({ base, written }: Disk, text: string): void {
  const chunk = Buffer.alloc(base.chunkBytes)
  chunk.write(text.padEnd(STAMP_BYTES))
  written.set(COUNTER_CHUNK, chunk)
}

export class VolumeStamps {
  /** The names of the volumes that an operator has asked to delete. */
  readonly deleted = new Set<string>()
  /**
   * All volumes, indexed by the id in the test data that guests write to them. Names would not do, because they are
   * unique only within a site.
   */
  readonly #all: { name: string; count: number; vm: string }[] = []
  #open = new Set<number>()

  /**
   * Checks and renews the stamp on every volume of a running guest.
   * @returns Whether any volume has passed to another VM.
   */
  write(cluster: Cluster): boolean {
    let isHandedOn = false
    this.#open = new Set()
    for (const { disk, name, vm } of openVolumes(cluster)) {
      const [id = this.#all.length, count = 0] = stampOn(disk).match(/\d+/g)?.map(Number) ?? []
      const known = this.#all[id] ?? { count, vm }
      if (this.#open.has(id)) throw new Violation('volumes', `two guests have volume ${name}`)
      if (known.count !== count)
        throw new Violation('volumes', `${name} has gone back from ${known.count} to ${count}`)
      isHandedOn ||= known.vm !== vm
      this.#open.add(id)
      this.#all[id] = { name, vm, count: count + 1 }
      stamp(disk, `${id} ${count + 1}`)
    }
    return isHandedOn
  }

  /** Checks that no volume's data is lost. Call it once every volume has been given to a guest. */
  end(): void {
    const lost = this.#all.find(({ name }, id) => !this.#open.has(id) && !this.deleted.has(name))
    if (lost !== undefined)
      throw new Violation('volumes', `the data of ${lost.name}, last held by ${lost.vm}, is gone`)
  }
}
