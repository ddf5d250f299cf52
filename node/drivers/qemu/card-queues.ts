/**
 * Decides whether a guest's NICs get the multiple queues that its layout specifies (layouts/buses.ts). Only root can
 * create a multiqueue tap, because QEMU's bridge helper cannot. On other hosts a guest boots with one queue, and keeps
 * one queue through its live moves. The code is pure.
 */
import { qemuFailure } from '../common/failures.ts'
import { queuesOf } from './layouts/buses.ts'
import type { QemuMachine } from './machine.ts'

/**
 * A machine lists this feature in `cards` if its NICs have one queue, although the version of its virtual hardware (its
 * layout) gives them more.
 */
const ONE_QUEUE = 'one-queue'

/**
 * Returns whether a guest's NICs get multiple queues on this host.
 * @param isPossible Whether this host can create multiqueue taps.
 * @param isArriving Whether the guest's memory comes from another machine, which `cards` describes. Saved memory does
 * not record the number of queues.
 * @returns In `cards`, the NIC features that the destination of the next move has to know.
 * @throws GodwitError HYPERVISOR when the guest uses queues that it cannot have here.
 */
export function queuesOn(
  { cards, name, spec }: QemuMachine,
  isPossible: boolean,
  isArriving: boolean,
): { hasQueues: boolean; cards: string[] } {
  if (spec.nics.every((nic) => queuesOf(spec, nic) === 1)) return { hasQueues: false, cards: [] }
  const hasQueues = isArriving && cards !== undefined ? !cards.includes(ONE_QUEUE) : isPossible
  if (hasQueues && !isPossible)
    throw qemuFailure(
      name,
      'its card on a bridge has several queues, which need a peer that runs as root and has Perl; move it with `--mode cold`',
    )
  return { hasQueues, cards: hasQueues ? [] : [ONE_QUEUE] }
}
