/**
 * Reads the actual state of a simulated mesh, whatever its peers believe: which peer leads, which VMs run, and what is
 * not yet healthy.
 */
import { isQuorum } from '../../protocols/raft/quorum.ts'
import { peerOf } from '../../protocols/raft/member.ts'
import type { GroupName } from '../cluster.ts'
import type { SimHost } from '../host.ts'
import type { Scene, SceneVm } from './scene.ts'

/** Returns the host that leads the mesh and reaches a majority of its voters, so that it can commit changes. */
export const meshLeader = (scene: Scene): SimHost | undefined =>
  leaderAmong(scene, 'mesh', scene.cluster.hosts)

/** Returns the sites that have power but no leader with a quorum, so that their VMs cannot be changed. */
export const sitesWithoutLeader = (scene: Scene): string[] =>
  scene.plan.sites.flatMap(({ name }) => {
    const hosts = scene.cluster.hostsOf(name)
    return hosts.some(({ running }) => running) && leaderAmong(scene, 'site', hosts) === undefined
      ? [name]
      : []
  })

function leaderAmong(scene: Scene, group: GroupName, hosts: readonly SimHost[]): SimHost | undefined {
  return hosts.find((host) => {
    const agreement = host.node?.context.agreement[group]
    if (agreement?.role !== 'leader') return false
    return isQuorum(agreement.status().configuration, (member) => reaches(scene, host, peerOf(member)))
  })
}

function reaches({ cluster }: Scene, from: SimHost, to: string): boolean {
  if (from.terms.id === to) return true
  const here = from.peer
  const there = cluster.network.peer(to)
  return here !== undefined && there !== undefined && cluster.network.reaches(here.port, there.port)
}

/** Returns the VMs that were created and do not run. */
export function vmsDown({ cluster, vms }: Scene): SceneVm[] {
  const running = new Set(
    cluster.hosts.flatMap(({ hypervisor }) => hypervisor.runningGuests().map(({ vm }) => vm)),
  )
  return vms.filter(({ id }) => id !== undefined && !running.has(id))
}

/**
 * Returns why the mesh is not healthy, or an empty string if it is. In a healthy mesh all peers are up, connected and
 * ready, every group has a leader, all peers have the mesh's log, the VMs run, and every peer sees every other peer.
 */
export function trouble(scene: Scene): string {
  const { hosts } = scene.cluster
  const down = hosts.filter(({ node }) => node?.ready() !== true)
  if (down.length > 0) return `${down.length} peers are not ready`
  const leader = meshLeader(scene)
  if (leader === undefined) return 'the mesh has no leader'
  if (sitesWithoutLeader(scene).length > 0) return 'a site has no leader'
  const vms = vmsDown(scene)
  if (vms.length > 0) return `${vms.length} VMs do not run`
  const { commit } = leader.node?.context.agreement.mesh.status() ?? { commit: 0 }
  for (const { node, peer, terms } of hosts) {
    if (node === undefined || peer === undefined) return `${terms.name} is down`
    const connected = new Set(peer.transport.connected())
    for (const other of peer.transport.kept())
      if (!connected.has(other)) return `${terms.name} lacks a connection`
    if (node.context.agreement.mesh.appliedIndex < commit) return `${terms.name} lacks changes of the mesh`
    for (const other of hosts)
      if (
        other.terms.id !== terms.id &&
        node.context.observation.liveness.stateOf(other.terms.id) !== 'alive'
      )
        return `${terms.name} does not see ${other.terms.name}`
  }
  return ''
}

/**
 * Returns whether every peer that reaches the leader shows the peers that it cannot reach as gone, as in `godwit peer
 * list`. Other peers are left out, because an isolated peer suspects its own link first.
 */
export const seesAllGone = (scene: Scene): boolean =>
  shows(scene, (state, isReached) => isReached || state === 'unreachable' || state === 'lost')

/** Returns whether every peer that reaches the leader shows unreachable peers as gone, and reachable peers as alive. */
export const seesAll = (scene: Scene): boolean =>
  shows(scene, (state, isReached) =>
    isReached ? state === 'alive' : state === 'unreachable' || state === 'lost',
  )

function shows(scene: Scene, isRight: (state: string, isReached: boolean) => boolean): boolean {
  const leader = meshLeader(scene)
  if (leader === undefined) return false
  const { hosts } = scene.cluster
  const up = hosts.filter((host) => host.running && reaches(scene, host, leader.terms.id))
  return up.every((host) =>
    hosts.every(
      ({ terms }) =>
        terms.id === host.terms.id ||
        isRight(
          host.node?.context.observation.liveness.stateOf(terms.id) ?? '',
          reaches(scene, host, terms.id),
        ),
    ),
  )
}
