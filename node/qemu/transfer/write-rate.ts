/** How fast a running guest changes its memory, by QEMU's `calc-dirty-rate`: it compares the checksums of some pages at two times. */
import { setTimeout as sleep } from 'node:timers/promises'
import { z } from 'zod'
import type { Qmp } from '../qmp.ts'

/** As long as the sample of the memory takes, which is read meanwhile. `sample-pages`: for each GiB, the most that QEMU allows. */
const MEASUREMENT = { 'calc-time': 2, 'sample-pages': 4_096 }
/** A busy host may end the measurement late. */
const WAIT = { pollMs: 100, polls: 50 }

const rateSchema = z.object({ status: z.string(), 'dirty-rate': z.number().optional() })

/** @returns Bytes of pages a second; 0 when QEMU does not tell, as for a guest with less than 128 MiB. */
export async function writeRateOf(qmp: Qmp): Promise<number> {
  // Refused while another forecast measures. Its result serves as well.
  await qmp.execute('calc-dirty-rate', MEASUREMENT).catch(() => {})
  for (let poll = 0; poll < WAIT.polls; poll++) {
    await sleep(WAIT.pollMs)
    const { status, 'dirty-rate': mibPerS = 0 } = rateSchema.parse(await qmp.execute('query-dirty-rate'))
    if (status === 'measured') return Math.max(0, mibPerS) * 1024 ** 2
  }
  return 0
}
