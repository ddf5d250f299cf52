/**
 * Announces a resumed guest's location to the network's switches, and sets the guest's clock, which stood still during
 * the pause.
 */
import { clockState } from '../host-clock.ts'
import type { GuestAgent } from '../agent/guest-agent.ts'
import type { Qmp } from '../qmp.ts'

/**
 * The schedule of the announcement packets, the same as QEMU uses after a migration. The gaps grow from `initial` by
 * `step` up to `max` ms.
 */
const PACKETS = { initial: 50, max: 550, rounds: 5, step: 100 }
/** NTP's step threshold. A guest corrects a smaller clock error itself, without a jump. */
const STEP_MS = 128

/**
 * Announces a resumed guest's location to the network's switches and sets the guest's clock, in the background. A guest
 * without an agent must correct its clock itself.
 */
export function announce(qmp: Qmp, agent: GuestAgent): void {
  void qmp.execute('announce-self', PACKETS).catch(() => {})
  void setClock(agent).catch(() => {})
}

/**
 * Sets the guest's clock to the host's time, unless the host reports that its own clock is not synchronised. A host
 * that cannot tell only moves the guest's clock forward, because a pause cannot have made that clock fast.
 */
export async function setClock(
  agent: Pick<GuestAgent, 'execute'>,
  isSynchronised = clockState,
): Promise<void> {
  // The agent is pinged first. Its first answer may take seconds, which would make the measured times stale.
  await agent.execute('guest-ping')
  const isRight = await isSynchronised()
  if (isRight === false) return
  const askedMs = Date.now()
  const guestMs = Number(await agent.execute('guest-get-time')) / 1e6
  const isSlow = guestMs < askedMs - STEP_MS
  const isFast = guestMs > Date.now() + STEP_MS
  if (isSlow || (isFast && isRight === true))
    await agent.execute('guest-set-time', { time: Date.now() * 1e6 })
}
