/**
 * A program that resumes a guest after the death of the peer that has frozen it, paused it or begun to migrate it. The
 * guard shell in hold.ts runs this program only when the peer dies or hangs. A hung peer still holds QEMU's monitor, so
 * in that case the program can only thaw the file systems.
 */
import { existsSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { GuestAgent } from './agent/guest-agent.ts'
import { continueCpus, isMarked, type Mark, type Order, thaw } from './hold-marks.ts'
import { connectQmp } from './qmp.ts'
import { cancelMigration } from './transfer/migration.ts'

/**
 * The timeout for QMP. QEMU answers at once unless a restarted peer has connected first, and that peer resumes the
 * guest itself.
 */
const QMP_MS = 30_000
/**
 * The time for which the thaw is retried. The agent answers only after its freeze has finished, which flushes all that
 * the guest has cached.
 */
const AGENT_MS = 3_600_000
const AGAIN_MS = 500

const [text = '', cause] = process.argv.slice(2)
const order = JSON.parse(text) as Order

async function undo(mark: Mark, limitMs: number, work: () => Promise<unknown>): Promise<void> {
  const endMs = performance.now() + limitMs
  while (performance.now() < endMs && existsSync(`/proc/${order.pid}`) && (await isMarked(order, mark)))
    await work().catch(() => sleep(AGAIN_MS))
}

// With `late` the peer is hung but alive. It still holds the QMP connection, so the QMP steps are skipped.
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
