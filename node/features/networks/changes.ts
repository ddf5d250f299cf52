/**
 * Commits a change of a network's firewall rules or ingress, and waits until the hosts that use the network have
 * applied it.
 */
import { describeFailure } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { must, refuse } from '../../../protocols/outcome.ts'
import { attempt, parallel, type Routine, sleep, waitFor } from '../../base/routine.ts'
import { DISK_ALARMS } from '../../observation/history/disk-trend.ts'
import type { Answer, Asked, RequestName } from '../../rpc/operations.ts'
import type { NetworkChange } from '../../rpc/operations/network-access.ts'
import { applyMesh, type MeshCommand } from '../../state/mesh-machine.ts'
import type { MeshNetwork } from '../../state/networks.ts'
import { ask } from '../../toolkit/ask.ts'
import { catchUp, changeMesh, tryToCatchUp } from '../../toolkit/logs.ts'
import { uniqueNameOf } from '../../toolkit/lookup.ts'
import { findNetwork } from './networks.ts'
import type { Context, Handlers } from './context.ts'

export type Change = {
  readonly network: MeshNetwork
  readonly command: MeshCommand
  /** The description of the change, for the answer and the journal. */
  readonly text: string
  readonly dryRun: boolean
  readonly notes?: string[]
}

/**
 * The parallelism and the timeout for asking hosts whether they have applied a change. A host may first have to create
 * its router or a tunnel, and most hosts must be dialled.
 */
const ASKED = { atOnce: 32, timeoutMs: 25_000 }
/**
 * The timeout and the retry interval for catching up with the mesh's log, because the mesh's group may elect a new
 * leader just after a commit.
 */
const ELECTION = { withinMs: 12_000, lookMs: 500 }

export const NETWORK_CHANGES = {
  *'network.applied'(context, { params }) {
    yield* catchUpAfterCommit(context)
    yield* untilRouted(context, params.network)
    const warnings = context.ports.routers.faults().flatMap(({ isFirewall, why }) => (isFirewall ? why : []))
    return warnings.length > 0 ? { warnings } : {}
  },
} satisfies Handlers

function* catchUpAfterCommit(context: Context): Routine {
  const { clock, host } = context.ports
  const untilMs = clock.nowMs() + ELECTION.withinMs
  for (;;) {
    const read = yield* attempt(catchUp(context, 'mesh'))
    if (read.ok) return
    const { freeBytes, totalBytes } = host.disk()
    if (totalBytes > 0 && freeBytes < DISK_ALARMS.fullBytes)
      refuse({ code: 'DISK_FULL', path: 'its data folder' })
    if (clock.nowMs() >= untilMs) refuse(read.failure)
    yield* sleep(ELECTION.lookMs)
  }
}

/** Finds a network after trying to catch up with the mesh's leader. */
export function* currentNetwork(context: Context, typed: string): Routine<MeshNetwork> {
  yield* tryToCatchUp(context, 'mesh')
  return findNetwork(context, typed)
}

/** Waits until this host's router for the network matches its plan. */
export function* untilRouted({ agreement, ports, routing }: Context, id: string): Routine {
  const applied = yield* attempt(waitFor((done) => routing.whenApplied(done)))
  const faults = ports.routers.faults().filter(({ isFirewall }) => !isFirewall)
  const name = agreement.mesh.state.networks?.[id]?.name
  const isOfOthers = faults.length > 0 && faults.every(({ network }) => network !== name)
  if (!isOfOthers) must(applied)
}

/**
 * Returns the network as it would be after the command, without committing anything.
 * @throws GodwitError The failure with which the log would refuse the command.
 */
export function rehearse(
  { agreement: { mesh } }: Context,
  network: MeshNetwork,
  command: MeshCommand,
): MeshNetwork {
  const copy = structuredClone(mesh.state.networks?.[network.id] ?? network)
  must(applyMesh({ ...mesh.state, networks: { ...mesh.state.networks, [network.id]: copy } }, command))
  return copy
}

export function* commit(context: Context, change: Change): Routine<NetworkChange> {
  const { command, dryRun, network, notes = [], text } = change
  const { agreement, ports, routing } = context
  const answer: NetworkChange = {
    network: network.name,
    change: text,
    applied: [],
    unreachable: [],
    failed: [],
    notes: [...notes],
  }
  const opener = command.kind === 'way-open' ? command.host : undefined
  const users = [
    opener,
    ...Object.keys(network.entries ?? {}),
    ...routing.cardsOf(network.id).flatMap(({ host, to }) => [host, to]),
  ]
  const hosts = Object.keys(agreement.mesh.state.peers).filter((peer) => users.includes(peer))
  yield* changeMesh(context, command, dryRun)
  if (dryRun) return answer
  ports.events.record('network-changed', { network: network.name, change: text })
  yield* attempt(catchUpAfterCommit(context))
  const confirm = (peer: PeerId) =>
    attempt(askHost(context, peer, 'network.applied', { network: network.id }))
  const outcomes = yield* parallel(hosts, confirm, ASKED.atOnce)
  for (const [at, outcome] of outcomes.entries()) {
    const peer = hosts[at] as PeerId
    const host = uniqueNameOf(context, peer)
    if (outcome.ok && peer === opener)
      answer.notes.push(...(outcome.value.warnings ?? []).map((why) => `warning: ${host}: ${why}`))
    if (outcome.ok) answer.applied.push(host)
    else if (outcome.failure.code === 'PEER_UNREACHABLE' && peer !== opener) answer.unreachable.push(host)
    else answer.failed.push({ host, why: describeFailure(outcome.failure) })
  }
  return { ...answer, applied: answer.applied.sort(), unreachable: answer.unreachable.sort() }
}

export const reaches = ({ config, observation: { liveness } }: Context, peer: PeerId): boolean =>
  peer === config.identity.peer || (liveness.reaches(peer) && liveness.reachability(peer).reachable)

export function* askHost<M extends RequestName>(
  context: Context,
  peer: PeerId,
  method: M,
  params: Asked<M>,
): Routine<Answer<M>> {
  const refuseAsLost = (afterMs: number): never =>
    refuse({ code: 'PEER_UNREACHABLE', peer: uniqueNameOf(context, peer), afterMs })
  if (!reaches(context, peer)) refuseAsLost(0)
  const outcome = yield* attempt(ask(context, peer, method, params, { timeoutMs: ASKED.timeoutMs }))
  if (outcome.ok) return outcome.value
  const { failure } = outcome
  if (failure.code === 'PEER_UNREACHABLE' || (failure.code === 'TIMEOUT' && !reaches(context, peer)))
    refuseAsLost(failure.afterMs)
  refuse(failure)
}
