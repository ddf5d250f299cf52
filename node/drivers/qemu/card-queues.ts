/**
 * Whether the cards of a guest get the queues of its layout (layouts/buses.ts). Only root can make a tap with several queues, because QEMU's
 * bridge helper makes none. Elsewhere a guest boots with one queue, and then keeps that through its live moves. Pure.
 */
import { qemuFailure } from '../common/failures.ts'
import { queuesOf } from './layouts/buses.ts'
import type { QemuMachine } from './machine.ts'

/** A machine lists this feature in `cards` if its cards have one queue, although its layout gives them more. */
const ONE_QUEUE = 'one-queue'

/**
 * @param isPossible This host can make such taps.
 * @param isArriving Its memory comes from a machine with `cards`. Saved memory does not say which it had.
 * @returns `cards`: what the destination of its next move has to know.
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
