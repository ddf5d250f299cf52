/** Works out which hosts this site needs to keep awake, from facts that every peer of the site has. */
import type { PeerId } from '../../../protocols/ids.ts'
import { votersOf } from '../../../protocols/raft/configuration.ts'
import { peerOf } from '../../../protocols/raft/member.ts'
import { REPLACE_MS } from '../../../protocols/roles/plan.ts'
import { holdersFor } from '../../state/replica-targets.ts'
import { type Needs, type SitePeer, whyShort } from '../../placement/needed-hosts.ts'
import { networksOf } from '../../state/networks.ts'
import { vmsNeeding } from '../../state/inventory.ts'
import { isWitness } from '../../state/site.ts'
import { isAsleep, isResting, sleepStateOf } from '../../state/sleep.ts'
import { isSynchronous } from '../../vm/protection/protection.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { nameOfPeer, findPeer } from '../../toolkit/lookup.ts'
import { votesOf } from '../mesh/raft-handlers.ts'
import type { Context } from './context.ts'
import { hostState } from '../../observation/host-status.ts'

const UPGRADE = 'its site is being upgraded'

export function needsOf(context: Context): Needs {
  const { points } = context
  const { mesh, site } = context.agreement
  const { hosts, vms, witness } = site.state
  const voters = votersOf(site.status().configuration).map(peerOf)
  const stateOf = (id: PeerId): SitePeer['state'] => {
    if (isResting(site.state, id)) return sleepStateOf(site.state, id) === 'waking' ? 'up' : 'resting'
    if (mesh.state.peers[id]?.draining === true) return 'drained'
    return isLost(context, id) ? 'lost' : 'up'
  }
  const paired = Object.values(vms).filter((vm) => isSynchronous(points.ruleOf(vm)))
  return {
    peers: Object.values(hosts).map((host) => {
      const { id, name } = host
      return { id, name, state: stateOf(id), isWitness: isWitness(host), votes: voters.includes(id) }
    }),
    hasRemoteWitness: witness !== undefined && !isLost(context, witness),
    automatic: paired.find((vm) => specOf(vm).failover !== 'manual')?.name,
    synchronous: paired[0]?.name,
  }
}

function isLost({ config, observation }: Context, peer: PeerId): boolean {
  const { forMs, reachable } = observation.liveness.reachability(peer)
  return peer !== config.identity.peer && !reachable && forMs >= REPLACE_MS
}

/** Returns the peers of this site that answer and are not going to sleep. */
export function awakePeers(context: Context): PeerId[] {
  const { state } = context.agreement.site
  return Object.keys(state.hosts).filter((id) => !isResting(state, id) && hostState(context, id) === 'alive')
}

/** Returns a function that tells why a host must not sleep, even after it has handed over its VMs and data. */
export function whyStaysAwake(
  context: Context,
  needs = needsOf(context),
): (host: PeerId) => string | undefined {
  const { config, points } = context
  const { mesh, site } = context.agreement
  const awake = awakePeers(context)
  const reasons = new Map<PeerId, string>()
  const needsOne = (peers: readonly PeerId[], why: string): void => {
    const up = peers.filter((peer) => awake.includes(peer) || sleepStateOf(site.state, peer) === 'leaving')
    if (up.length === 1) reasons.set(up[0] as PeerId, why)
  }
  for (const [host, { sleeper }] of Object.entries(site.state.sleep ?? {}))
    if (isAsleep(site.state, host))
      needsOne(sleeper?.wakers ?? [], `no other peer can wake ${nameOfPeer(context, host)}`)
  const targets = Object.values(site.state.vms).flatMap((vm) =>
    (points.ruleOf(vm).replicas ?? []).map((target) => [`${target} ${vm.host}`, { target, vm }] as const),
  )
  for (const { target, vm } of new Map(targets).values()) {
    const holders = holdersFor(mesh.state, target, {
      site: config.identity.site,
      host: vm.host,
      hosts: site.state.hosts,
    })
    if (holders.ok) needsOne(holders.value, `the rule of ${vm.name} keeps its replicas there`)
  }
  const writers = Object.values(site.state.vms).flatMap((vm) =>
    (points.ruleOf(vm).backups ?? []).map(({ via }) => [via, vm.name] as const),
  )
  for (const [via, vm] of new Map(writers)) {
    const peer = findPeer(context, via)
    if (peer.ok) reasons.set(peer.value.id, `it writes the backups of ${vm}`)
  }
  return (host) =>
    site.level < site.known
      ? UPGRADE
      : (whyShort(needs, host) ?? reasons.get(host) ?? whyEntry(context, host))
}

/**
 * Returns why a particular sleeping host must be woken. A VM or a vote may have been moving to the host when it went to
 * sleep.
 */
export function whyWanted(context: Context, host: PeerId): string | undefined {
  const { observation } = context
  const { site } = context.agreement
  const { level = 0, versions = [] } = site.state.sleep?.[host]?.sleeper ?? {}
  if (level < site.known || observation.versions().some((each) => !versions.includes(each))) return UPGRADE
  const [vm] = vmsNeeding(site.state, host)
  if (vm !== undefined) return `${vm} needs it`
  const [group] = votesOf(context, host).votes
  if (group !== undefined) return `it has a vote in ${group}`
  return site.state.recovery?.unheard[host] === true
    ? 'the log of its site was recovered'
    : whyEntry(context, host)
}

function whyEntry({ agreement }: Context, host: PeerId): string | undefined {
  const network = networksOf(agreement.mesh.state).find(({ entries }) => entries?.[host])
  return network && `it is a way into network ${network.name}`
}
