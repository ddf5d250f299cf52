/** Waits until the test guest has counted. */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Guests } from '../../../../node/drivers/guests.ts'
import { toPromise } from '../../../../storage/images/answer-promise.ts'
import { heartbeats, type Heartbeat } from '../../../guest/guest.ts'

/** The guest's serial output, once it has counted to `least`. */
export async function countedTo(hypervisor: Guests, vm: string, least: number): Promise<Heartbeat[]> {
  const deadline = performance.now() + 15_000
  for (;;) {
    const beats = heartbeats(await toPromise<string[]>((done) => hypervisor.serialLog(vm, 1_000, done)))
    if (beats.some(({ kind, count }) => kind === 'count' && count >= least)) return beats
    assert(
      performance.now() < deadline,
      `${vm} did not count to ${least}: ${JSON.stringify(beats.slice(-3))}`,
    )
    await sleep(5)
  }
}
