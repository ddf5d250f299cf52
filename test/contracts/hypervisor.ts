/** Runs the contract of every hypervisor (node/drivers/contract/). `open` opens one without guests. */
import test, { type ExecutionContext } from 'ava'
import { CASES } from '../../node/drivers/contract/cases.ts'
import { Host, type Opened } from '../../node/drivers/contract/host.ts'

export type { Opened }

/** One after the other: eight starts of QEMU at once take longer than a test waits, on two busy cores. */
export function contract(name: string, open: (t: ExecutionContext) => Promise<Opened>): void {
  for (const { needs, run, title } of CASES)
    test.serial(`${name} ${title}`, async (t) => {
      const host = new Host(await open(t))
      if (needs === undefined || host.has(needs)) await run(host)
      else t.log(`not run: it lacks ${needs}`)
      t.pass()
    })
}
