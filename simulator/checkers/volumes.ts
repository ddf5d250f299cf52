/** Lets a test write stamps to the volumes of simulated guests, and read them again. */
import { slotted } from '../../node/vm/disk-slots.ts'
import { specOf } from '../../node/vm/spec/stored-spec.ts'
import type { Cluster } from '../cluster.ts'
import { contentAt, type Disk } from '../disks.ts'
import { COUNTER_CHUNK } from '../guest.ts'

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
export const stampOn = (disk: Disk): string =>
  Buffer.from(contentAt(disk, COUNTER_CHUNK)?.subarray(0, STAMP_BYTES) ?? [])
    .toString()
    .replaceAll('\0', '')
    .trim()

export function stamp({ base, written }: Disk, text: string): void {
  const chunk = Buffer.alloc(base.chunkBytes)
  chunk.write(text.padEnd(STAMP_BYTES))
  written.set(COUNTER_CHUNK, chunk)
}
