/** Commits a change of a network's rules or ways in, and waits until the hosts that use the network have applied it. */
import { describeFailure } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { type Done, failed, must, ok, type Outcome } from '../../../protocols/outcome.ts'
import { all } from '../../base/tasks.ts'
import { answering, type CallCb } from '../../rpc/call.ts'
import type { Answer, Asked, RequestName } from '../../rpc/operations.ts'
import type { NetworkChange } from '../../rpc/operations/network-access.ts'
import { applyMesh, type MeshCommand } from '../../state/mesh-machine.ts'
import type { MeshNetwork } from '../../state/networks.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { uniqueNameOf } from '../../toolkit/lookup.ts'
import { caughtUp, withCurrent } from '../../toolkit/old/logs.ts'
import { findNetwork } from './networks.ts'
import { DISK_ALARMS } from '../../observation/history/disk-trend.ts'

export type Change = {
  readonly network: MeshNetwork
  readonly command: MeshCommand
  /** For the answer and the journal. */
  readonly text: string
  readonly dryRun: boolean
  readonly notes?: string[]
}

/** A host may have to make its router first, or a tunnel. Most need a dial. */
const ASKED = { atOnce: 32, timeoutMs: 25_000 }
/** The mesh's group may elect another leader just after a commit. */
const ELECTION = { withinMs: 12_000, lookMs: 500 }

export const NETWORK_CHANGES = {
  'network.applied': (context, { params, done }) =>
    catchUp(
      context,
      andThen(done, () => whenRouted(context, params.network, done, () => done(ok({})))),
    ),
} satisfies HandlersCb

function catchUp(context: Context, done: Done<void>): void {
  const { clock, host } = context.ports
  const untilMs = clock.nowMs() + ELECTION.withinMs
  const read = (): void =>
    caughtUp(context, 'mesh', (outcome) => {
      const { freeBytes, totalBytes } = host.disk()
      if (!outcome.ok && totalBytes > 0 && freeBytes < DISK_ALARMS.fullBytes)
        done(failed({ code: 'DISK_FULL', path: 'its data folder' }))
      else if (outcome.ok || clock.nowMs() >= untilMs) done(outcome)
      else clock.after(ELECTION.lookMs, read)
    })
  read()
}

/** Continues after a step that has succeeded. A failure, also one that `run` throws, is the answer. */
export const andThen =
  <T>(done: Done<never>, run: (value: T) => void): Done<T> =>
  (outcome) =>
    outcome.ok ? answering(done, () => run(outcome.value)) : done(outcome)

/** With the network as the mesh's leader has it. */
export const withNetwork = (
  context: Context,
  { done, params }: CallCb<{ name: string }, never>,
  run: (network: MeshNetwork) => void,
): void => withCurrent(context, ['mesh'], () => answering(done, () => run(findNetwork(context, params.name))))

/** Once this host's router of that network matches its plan. */
export function whenRouted(
  { agreement, ports, routing }: Context,
  id: string,
  done: Done<never>,
  run: () => void,
): void {
  routing.whenApplied((outcome) => {
    const [faults, name] = [ports.routers.faults(), agreement.mesh.state.networks?.[id]?.name]
    const isOfOthers = faults.length > 0 && faults.every(({ network }) => network !== name)
    if (outcome.ok || isOfOthers) answering(done, run)
    else done(outcome)
  })
}

/** The network as it would be after the command. @throws GodwitError its refusal */
export function rehearse(
  { agreement: { mesh } }: Context,
  network: MeshNetwork,
  command: MeshCommand,
): MeshNetwork {
  const copy = structuredClone(mesh.state.networks?.[network.id] ?? network)
  must(applyMesh({ ...mesh.state, networks: { ...mesh.state.networks, [network.id]: copy } }, command))
  return copy
}

export function commit(
  context: Context,
  { command, dryRun, network, notes = [], text }: Change,
  done: Done<NetworkChange>,
): void {
  const { agreement, ports, routing } = context
  const answer: NetworkChange = {
    network: network.name,
    change: text,
    applied: [],
    unreachable: [],
    failed: [],
    notes,
  }
  if (dryRun) return done(ok(answer))
  const opener = command.kind === 'way-open' ? command.host : undefined
  const users = [
    opener,
    ...Object.keys(network.entries ?? {}),
    ...routing.cardsOf(network.id).flatMap(({ host, to }) => [host, to]),
  ]
  const hosts = Object.keys(agreement.mesh.state.peers).filter((peer) => users.includes(peer))
  const ask = (peer: PeerId, asked: Done<unknown>): void =>
    askHost(context, peer, 'network.applied', { network: network.id }, asked)
  const report = (outcomes: Outcome<unknown>[]): void => {
    for (const [at, outcome] of outcomes.entries()) {
      const peer = hosts[at] as PeerId
      const host = uniqueNameOf(context, peer)
      if (outcome.ok) answer.applied.push(host)
      else if (outcome.failure.code === 'PEER_UNREACHABLE' && peer !== opener) answer.unreachable.push(host)
      else answer.failed.push({ host, why: describeFailure(outcome.failure) })
    }
    done(ok({ ...answer, applied: answer.applied.sort(), unreachable: answer.unreachable.sort() }))
  }
  agreement.proposeMesh(command, (outcome) => {
    if (!outcome.ok) return done(outcome)
    ports.events.record('network-changed', { network: network.name, change: text })
    catchUp(context, () => all(hosts, ask, report, ASKED.atOnce))
  })
}

export const reaches = ({ config, observation: { liveness } }: Context, peer: PeerId): boolean =>
  peer === config.identity.peer || (liveness.reaches(peer) && liveness.reachability(peer).reachable)

export function askHost<M extends RequestName>(
  context: Context,
  peer: PeerId,
  method: M,
  params: Asked<M>,
  done: Done<Answer<M>>,
): void {
  const lost = (afterMs: number): void =>
    done(failed({ code: 'PEER_UNREACHABLE', peer: uniqueNameOf(context, peer), afterMs }))
  if (!reaches(context, peer)) return lost(0)
  const answered: Done<Answer<M>> = (outcome) => {
    const failure = outcome.ok ? undefined : outcome.failure
    if (failure?.code === 'PEER_UNREACHABLE' || (failure?.code === 'TIMEOUT' && !reaches(context, peer)))
      lost(failure.afterMs)
    else done(outcome)
  }
  context.rpc.call(peer, method, params, answered, { timeoutMs: ASKED.timeoutMs })
}
