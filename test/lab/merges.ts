/** Tells from a peer's data folder whether the peer has merged the overlay of a VM's disk. */
import { join } from 'node:path'
import { readRecord } from '../../node/drivers/qemu/disks/folder/records.ts'
import { names } from '../e2e/support.ts'

type Holder = { readonly name: string; readonly folder: string }

/**
 * Call this before the guest writes. Each holder has the VM's disks or their synchronous copy.
 *
 * @returns A function that names the holders on which no merge has ended since this call.
 */
export async function watchMerges(vm: string, holders: readonly Holder[]): Promise<() => Promise<string[]>> {
  const earlier = await Promise.all(holders.map((holder) => mergedImages(vm, holder)))
  return async () => {
    const now = await Promise.all(holders.map((holder) => mergedImages(vm, holder)))
    return holders
      .filter((_, at) => now[at]?.every((image) => earlier[at]?.includes(image)))
      .map(({ name }) => name)
  }
}

/** Lists the image that the last merge of each disk has made, unless another merge of that disk is in progress. */
async function mergedImages(vm: string, { folder }: Holder): Promise<string[]> {
  const copies = join(folder, 'disks', 'copies')
  const folders = names(copies)
    .filter((name) => name.startsWith(`${vm}.`))
    .map((name) => join(copies, name))
  const records = await Promise.all([join(folder, 'disks', 'vms', vm), ...folders].map(readRecord))
  return records
    .flatMap((record) => record?.disks ?? [])
    .flatMap(({ layers }) => (layers?.state === 'merged' ? layers.content : []))
}
