/**
 * Says what this peer knows about a host, from the mesh's log, the site's log and the membership protocol.
 *
 * Invariant: silence never makes a host `removed` or `asleep`. Only a log does.
 */
import type { PeerId } from '../../protocols/ids.ts'
import type { Standing } from '../../protocols/membership/claim.ts'
import { isRemoved, type MeshState } from '../state/mesh.ts'
import type { Liveness } from './liveness.ts'

/**
 * The status of a host, by which decisions are made:
 *
 *   serving   the host answers, or has only just missed a probe
 *   asleep    a log records that the host was powered off on purpose. It keeps its data, and can be woken
 *   removed   an operator has removed the host from the mesh, and it never returns
 *   unknown   the host does not answer, or has not been heard yet. Its guests may run, and its data may exist
 */
export type HostStatus = 'serving' | 'asleep' | 'removed' | 'unknown'

type HostState = Standing | 'asleep' | 'removed'

type Sources = {
  readonly agreement: { readonly mesh: { readonly state: MeshState } }
  readonly config: { readonly identity: { readonly peer: PeerId } }
  readonly observation: { readonly liveness: Pick<Liveness, 'stateOf'> }
}

const STATUSES: Readonly<Record<HostState, HostStatus>> = {
  alive: 'serving',
  suspect: 'serving',
  asleep: 'asleep',
  removed: 'removed',
  unknown: 'unknown',
  unreachable: 'unknown',
  lost: 'unknown',
}

export const hostStatus = (sources: Sources, host: PeerId): HostStatus => STATUSES[hostState(sources, host)]

/** Returns a host's status in the finer words of the membership protocol, which views and messages show. */
export function hostState({ agreement, config, observation }: Sources, host: PeerId): HostState {
  if (host === config.identity.peer) return 'alive'
  return isRemoved(agreement.mesh.state, host) ? 'removed' : observation.liveness.stateOf(host)
}

/** Returns why a host is not serving, in words that follow its name, or undefined if it is serving. */
export const whyNotServing = (sources: Sources, host: PeerId): string | undefined =>
  hostStatus(sources, host) === 'serving' ? undefined : `is ${hostState(sources, host)}`
