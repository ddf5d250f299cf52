/** After a move: tells the network's switches where the guest is now, and sets its clock, which was stopped during the pause. */
import type { GuestAgent } from '../guest-agent.ts'
import type { Qmp } from '../qmp.ts'

/** Packets that a guest's cards send, with pauses that grow from `initial` by `step` to `max` ms: what QEMU does after a migration. */
const PACKETS = { initial: 50, max: 550, rounds: 5, step: 100 }

/** Runs in the background. A guest without an agent corrects its clock itself. */
export function announce(qmp: Qmp, agent: GuestAgent): void {
  void qmp.execute('announce-self', PACKETS).catch(() => {})
  void setClock(agent).catch(() => {})
}

async function setClock(agent: GuestAgent): Promise<void> {
  // A busy agent may take seconds to answer at first, and the time would be old.
  await agent.execute('guest-ping')
  await agent.execute('guest-set-time', { time: Date.now() * 1e6 })
}
