/** Asks QEMU whether a guest's agent runs. This avoids the timeout of a request to an agent that is not running. */
import { z } from 'zod'
import type { Qmp } from '../qmp.ts'

const chardevsSchema = z.array(z.object({ label: z.string(), 'frontend-open': z.boolean() }))

/** Returns whether a program in the guest has opened the agent's port (layouts/two.ts). */
export async function hasAgent(qmp: Pick<Qmp, 'execute'> | undefined): Promise<boolean> {
  const chardevs = chardevsSchema.parse((await qmp?.execute('query-chardev')) ?? [])
  return chardevs.some((each) => each.label === 'agent0' && each['frontend-open'])
}
