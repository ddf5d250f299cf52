/** Faults of leaders that several scenarios use. */
import type { Member } from '../member.ts'
import type { Script } from '../scenario.ts'

const MS = 1_000
const SECOND = 1_000_000

/** Calls `run` for each member that is elected within the next `seconds`, as soon as that member leads. */
export function atEachElection(script: Script, seconds: number, run: (leader: Member) => void): void {
  const { timeline } = script.simulation
  const untilUs = timeline.nowUs + seconds * SECOND
  let seen = script.group.elected.length
  const poll = (): void => {
    const { elected } = script.group
    for (; seen < elected.length; seen++) {
      const leader = script.group.members.get(elected[seen]?.id ?? '')
      if (leader !== undefined && leader.raft.role === 'leader') run(leader)
    }
    if (timeline.nowUs < untilUs) timeline.after(MS, poll)
  }
  poll()
}

/** Cuts the current leader's power every `seconds`, a number of `times`. Each host returns before the next cut. */
export function strikeLeaders(script: Script, seconds: number, times: number): void {
  script.every(3, seconds, times, () => {
    const [leader] = script.group.leaders()
    if (leader !== undefined) script.crash(leader.host, seconds / 3)
  })
}

/** The fsync times of a disk that is so slow that it always has a write in progress. */
export const SLOW_DISK = { minUs: 5 * MS, meanUs: 150 * MS }

/** Returns settings with more hosts than voters, so that membership changes can add the spare hosts. */
export function spares(seed: number, hosts: number): { hosts: number; seed: number } {
  return { hosts, seed }
}
