/** Reads what the test guest has written. */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { readLog } from '../../../../node/drivers/common/guest-log.ts'
import type { QemuHypervisor } from '../../../../node/drivers/qemu/hypervisor.ts'
import { heartbeats, type Heartbeat } from '../../../guest/guest.ts'

/** The whole lines at the end of its serial log. */
export const serialLines = async (hypervisor: QemuHypervisor, vm: string): Promise<string[]> =>
  (await readLog(hypervisor.folderOf(vm), '')).text.split(/\r?\n/).slice(0, -1)

/** The guest's serial output, once it has counted to `least`. */
export async function countedTo(hypervisor: QemuHypervisor, vm: string, least: number): Promise<Heartbeat[]> {
  const deadline = performance.now() + 15_000
  for (;;) {
    const beats = heartbeats(await serialLines(hypervisor, vm))
    if (beats.some(({ kind, count }) => kind === 'count' && count >= least)) return beats
    assert(
      performance.now() < deadline,
      `${vm} did not count to ${least}: ${JSON.stringify(beats.slice(-3))}`,
    )
    await sleep(5)
  }
}
