/**
 * Decides whether the kernel may move a guest's packets (vhost-net). Up to version 3 of the machine's hardware layout,
 * a NIC has every feature that its host supports, and an older kernel cannot take over a guest that uses a newer
 * feature. QEMU's own backend can, so it serves such a guest until its next start.
 */
import { constants } from 'node:fs'
import { access } from 'node:fs/promises'
import { runProgram } from '../../base/program.ts'
import type { QemuMachine } from './machine.ts'

export const VHOST = '/dev/vhost-net'
/** The bits of virtio's features that Linux has gained since 5.10, and that the machine type offers. */
const NEWER = { 'ring-reset': 40 }
const VHOST_GET_FEATURES = '0x8008af00'
const ASK = `open my $it, '+<', '${VHOST}' or die; ioctl $it, ${VHOST_GET_FEATURES}, my $bits = pack 'Q', 0 or die; print unpack 'b64', $bits`

let ofKernel: Promise<string[]> | undefined

/**
 * Returns whether the guest gets vhost-net, and in `cards` the features from NEWER that the guest is offered.
 * @param isArriving Whether the guest's memory comes from another machine. That machine offered the features in
 * `machine.cards`, or possibly all of them if that field is absent.
 */
export async function cardsOn(
  { cards = Object.keys(NEWER), spec: { machine = 1 } }: QemuMachine,
  isPossible: boolean,
  isArriving: boolean,
): Promise<{ hasVhost: boolean; cards: string[] }> {
  const byQemu = { hasVhost: false, cards: machine >= 4 ? [] : Object.keys(NEWER) }
  const opens = (): Promise<boolean> =>
    access(VHOST, constants.R_OK | constants.W_OK).then(
      () => true,
      () => false,
    )
  if (!isPossible || machine < 3 || !(await opens())) return byQemu
  const has = await (ofKernel ??= runProgram(['perl', '-e', ASK], { outputBytesMax: 64 }).then((bits) =>
    Object.entries(NEWER).flatMap(([name, bit]) => (bits[bit] === '1' ? name : [])),
  )).catch(() => (ofKernel = undefined))
  if (has === undefined) return byQemu
  if (machine >= 4) return { hasVhost: true, cards: [] }
  return isArriving && cards.some((each) => !has.includes(each)) ? byQemu : { hasVhost: true, cards: has }
}
