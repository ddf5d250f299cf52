/**
 * Asks a guest to shut down: through its agent where one runs, otherwise by its power button. The agent is preferred,
 * because a desktop may answer the button with a dialog, or by going to sleep.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { hasAgent } from './agent/agent-port.ts'
import type { GuestAgent } from './agent/guest-agent.ts'
import { isAlive, type ProcessId } from '../../base/processes.ts'
import type { Qmp } from './qmp.ts'
import { POLL_MS } from '../common/waits.ts'

/** A guest ignores its power button until its ACPI driver runs, so the button is pressed again: soon at first, then less often. */
const PRESS_MS = { min: 250, max: 2_000 }
/**
 * The time after a shutdown request to the agent at which the power button is pressed too. The agent does not confirm a
 * shutdown that it has begun.
 */
const AGENT_MS = 10_000

type Asked = {
  readonly process: ProcessId
  readonly agent: Pick<GuestAgent, 'execute'>
  /** Whether the guest reacts to its power button. If it does not, a failed request to the agent is repeated instead. */
  readonly hasButton?: boolean
  readonly qmp: () => Pick<Qmp, 'execute'> | undefined
  /** Wakes the guest if it is asleep. */
  readonly wakeUp: () => Promise<void>
}

/** Asks a guest repeatedly to shut down, and returns whether its process has ended within `graceMs`. */
export async function shutDown(
  graceMs: number,
  { process, agent, hasButton = true, qmp, wakeUp }: Asked,
): Promise<boolean> {
  const deadline = performance.now() + graceMs
  let askAt = -Infinity
  let waitMs = PRESS_MS.min
  let hasAskedAgent = false
  const ask = async (): Promise<void> => {
    await wakeUp()
    if (hasAskedAgent || !(await hasAgent(qmp()))) return void (await qmp()?.execute('system_powerdown'))
    hasAskedAgent = true
    askAt = performance.now() + Math.min(AGENT_MS, graceMs / 2)
    void agent.execute('guest-shutdown', { mode: 'powerdown' }).catch(() => {
      askAt = -Infinity
      hasAskedAgent = hasButton
    })
  }
  while (await isAlive(process)) {
    const now = performance.now()
    if (now >= deadline) return false
    if (now >= askAt) {
      askAt = now + waitMs
      waitMs = Math.min(waitMs * 2, PRESS_MS.max)
      // The shutdown request fails if the guest ends at this moment. The loop's condition notices that.
      await ask().catch(() => {})
    }
    await sleep(POLL_MS)
  }
  return true
}
