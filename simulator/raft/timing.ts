/** The product's measurement of links and its proposals for timing (node/cluster/raft/timing.ts), on a simulated member. */
import { GroupTiming } from '../../node/cluster/raft/timing.ts'
import { ok } from '../../protocols/outcome.ts'
import { status } from '../../protocols/raft/raft.ts'
import type { Member } from './member.ts'

export function pacingOf(member: Member): GroupTiming {
  const paced: ConstructorParameters<typeof GroupTiming>[0] = {
    member: member.id,
    get role() {
      return member.raft.role
    },
    get leader() {
      return member.raft.leader
    },
    get timing() {
      return member.state.timing
    },
    status: () => status(member.raft),
    pace: (timing) => member.feed({ kind: 'timing', ...timing }),
    submit: (asked, done) => member.propose(asked, () => done(ok(ok(null)))),
  }
  return new GroupTiming(paced, member.host.clock)
}
