/** Describes the machines that share a peer's identity, in the same words for `status` and for the event. */
import type { Clone } from '../../protocols/clones.ts'
import { listed } from '../base/text.ts'

const place = (address: string): string => (address === '' ? 'behind a relay' : `at ${address}`)

export function describeClone(observer: string, { kept, refused }: Clone): string {
  const others = listed(
    [...new Set(refused)].map((address) => `${address === kept ? 'also ' : ''}${place(address)}`),
  )
  return `${observer} keeps the machine ${place(kept)}, which it knew first, and refuses the clone ${others}`
}
