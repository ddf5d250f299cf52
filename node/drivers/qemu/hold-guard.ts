/**
 * A process that lets a guest go on when the peer that has frozen, stopped or begun to send it is dead. hold.ts starts it, only then. A peer
 * that hangs keeps QEMU's monitor, so then it can only thaw.
 */
import { existsSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { GuestAgent } from './guest-agent.ts'
import { continueCpus, isMarked, type Mark, type Order, thaw } from './hold-marks.ts'
import { connectQmp } from './qmp.ts'
import { cancelMigration } from './transfer/migration.ts'

/** QEMU answers at once, unless a new peer has connected first. That one reads the mark too. */
const QMP_MS = 30_000
/** An agent answers when its freeze has ended, for which it writes all that the guest has cached. */
const AGENT_MS = 3_600_000
const AGAIN_MS = 500

const [text = '', cause] = process.argv.slice(2)
const order = JSON.parse(text) as Order

async function undo(mark: Mark, limitMs: number, work: () => Promise<unknown>): Promise<void> {
  const endMs = performance.now() + limitMs
  while (performance.now() < endMs && existsSync(`/proc/${order.pid}`) && (await isMarked(order, mark)))
    await work().catch(() => sleep(AGAIN_MS))
}

// A peer that lives has the QMP connection.
if (cause !== 'late' && order.isLeaving) {
  const qmp = await connectQmp(order.qmp, '', QMP_MS)
  await cancelMigration(qmp).finally(() => qmp.close())
}
if (cause !== 'late')
  await undo('stopped', QMP_MS, async () => {
    const qmp = await connectQmp(order.qmp, '')
    await continueCpus(qmp, order).finally(() => qmp.close())
  })
const agent = new GuestAgent(order.agent, '')
await undo('frozen', AGENT_MS, () => thaw(agent, order))
agent.close()
