/**
 * Gives Raft groups the timing of a mesh that has run for a long time, which is what operators ask about. A new group
 * has slow heartbeats and long timeouts, and takes minutes to fit them to its links (protocols/raft/timing.ts). Here
 * the same algorithm gets those minutes' round trips at once, and the leader proposes the result.
 */
import { votersOf } from '../../protocols/raft/configuration.ts'
import type { Timing } from '../../protocols/raft/envelope.ts'
import { peerOf } from '../../protocols/raft/member.ts'
import { DEFAULT_TIMING, newMeasuring, step } from '../../protocols/raft/timing.ts'
import type { Cluster, GroupName } from '../cluster.ts'
import type { Links, Port } from '../network/links.ts'

/** The number of round trips that are sampled on each link before each evaluation of the timing. */
const SAMPLES = 512
/** The simulated time between two evaluations of the timing. It exceeds the algorithm's longest pause between changes. */
const LOOK_MS = 7_200_000
/**
 * The most evaluations of a Raft group's timing. Several are needed, because each can at most halve the election
 * timeout.
 */
const LOOKS_MAX = 8

/** Proposes fitted heartbeats and timeouts to the mesh's group, or to the groups of all sites. */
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
