/**
 * A new group has slow heartbeats and long timeouts, and takes minutes to fit them to its links (protocols/raft/timing.ts). Operators
 * ask about a mesh that has run for longer. So the same core gets those minutes' round trips at once, and the leader proposes the result.
 */
import { votersOf } from '../../protocols/raft/configuration.ts'
import type { Timing } from '../../protocols/raft/envelope.ts'
import { peerOf } from '../../protocols/raft/member.ts'
import { DEFAULT_TIMING, newMeasuring, step } from '../../protocols/raft/timing.ts'
import type { Cluster, GroupName } from '../cluster.ts'
import type { Links, Port } from '../links.ts'

/** Round trips of each link before a look. */
const SAMPLES = 512
/** Between two looks; longer than the core ever rests. */
const LOOK_MS = 7_200_000
/** Each halves the timeout at most. */
const LOOKS_MAX = 8

/** For the mesh's group, or for those of all sites. */
export function fitTiming({ hosts, network }: Cluster, name: GroupName): void {
  for (const { node, peer } of hosts) {
    const group = node?.context.agreement[name]
    if (peer === undefined || group?.role !== 'leader') continue
    const others = votersOf(group.status().configuration).filter((voter) => voter !== group.member)
    const followers = others.flatMap((voter) => network.peer(peerOf(voter))?.port ?? [])
    if (followers.length > 0)
      group.submit({ kind: 'timing', timing: fitted(network.links, peer.port, followers) }, () => {})
  }
}

function fitted(links: Links, from: Port, followers: readonly Port[]): Timing {
  const measuring = newMeasuring(0)
  let agreed = DEFAULT_TIMING
  for (let look = 1; look <= LOOKS_MAX; look++) {
    for (const to of followers)
      for (let n = 0; n < SAMPLES; n++)
        step(measuring, {
          kind: 'round-trip',
          member: to.peer,
          ms: links.drawMs(from, to) + links.drawMs(to, from),
        })
    const [proposed] = step(measuring, {
      kind: 'look',
      nowMs: look * LOOK_MS,
      followers: followers.map(({ peer }) => peer),
      agreed,
    })
    if (proposed === undefined) break
    agreed = proposed.timing
  }
  return agreed
}
