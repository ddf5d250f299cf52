/** For a guest that runs again: tells the network's switches where it is now, and sets its clock, which was stopped during the pause. */
import { clockState } from '../host-clock.ts'
import type { GuestAgent } from '../guest-agent.ts'
import type { Qmp } from '../qmp.ts'

/** Packets that a guest's cards send, with pauses that grow from `initial` by `step` to `max` ms: what QEMU does after a migration. */
const PACKETS = { initial: 50, max: 550, rounds: 5, step: 100 }
/** NTP's step threshold. A guest corrects less than this itself, and without a jump. */
const STEP_MS = 128

/** Runs in the background. A guest without an agent corrects its clock itself. */
export function announce(qmp: Qmp, agent: GuestAgent): void {
  void qmp.execute('announce-self', PACKETS).catch(() => {})
  void setClock(agent).catch(() => {})
}

/**
 * A host that says that its clock is not synchronised leaves the guest's alone. One that cannot tell only sets it forward, because a
 * pause cannot have made it fast.
 */
export async function setClock(
  agent: Pick<GuestAgent, 'execute'>,
  isSynchronised = clockState,
): Promise<void> {
  // A busy agent may take seconds to answer at first, and the times would be old.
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
