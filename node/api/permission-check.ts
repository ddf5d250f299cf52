/**
 * Checks every request and proposal of another peer against request-permissions.ts and the tables of log commands. The
 * journal names the peers that asked for a change, also when it was refused.
 */
import type { Clock } from '../../protocols/clock.ts'
import { describeFailure, type Failure } from '../../protocols/errors.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { REQUESTS_NOTED_MAX } from '../../protocols/limits.ts'
import { must, refuseIf } from '../../protocols/outcome.ts'
import { votersOf } from '../../protocols/raft/configuration.ts'
import type { Asked } from '../../protocols/raft/envelope.ts'
import { peerOf } from '../../protocols/raft/member.ts'
import type { Events } from '../base/events/event-log.ts'
import { attempt, type Routine, waitFor } from '../base/routine.ts'
import type { Proposed } from '../cluster/agreement/agreement.ts'
import type { Group } from '../cluster/raft/group.ts'
import { isNoted, refusesAsker } from '../rpc/request-permissions.ts'
import { rowFor } from '../state/commands.ts'
import { type GroupName, MESH_GROUP } from '../state/genesis.ts'
import { MESH, meshCommand, type MeshCommand, refusesMeshProposal } from '../state/mesh-machine.ts'
import { isRemoved, type MeshState } from '../state/mesh.ts'
import { fullName } from '../state/peer-names.ts'
import { refusesSiteProposal, SITE, siteCommand, type SiteCommand } from '../state/site-machine.ts'
import type { SiteState } from '../state/site.ts'
import { isTrusted } from '../state/access/site-rights.ts'
import { refusesEntry } from '../toolkit/closed-guests.ts'
import { offer, OFFERING } from '../toolkit/relations.ts'
import type { Context } from '../features/context.ts'
import type { Call } from '../rpc/call.ts'
import type { RequestName } from '../rpc/operations.ts'
import type { Gate } from './peer-requests.ts'
import type * as gate from './scopes/gate.ts'
import type { Border } from './signers/border.ts'

type Dependencies = {
  readonly mesh: Pick<Group<MeshState, MeshCommand>, 'state'>
  readonly site: Pick<Group<SiteState, SiteCommand>, 'isMember' | 'state'>
  /** Returns the site that a Raft group belongs to, or undefined if that is unknown. */
  readonly siteOf: (group: string) => string | undefined
  readonly tryToCatchUp: (group: GroupName) => Routine
  readonly vmName: (vm: string) => string | undefined
  readonly border: Border
  readonly context: () => Context
}

type Ports = { readonly clock: Clock; readonly events: Events }

/**
 * The requests that are authorised by an invitation in the site's log. That entry may be too new to have reached this
 * peer.
 */
const INVITED: ReadonlySet<string> = new Set(['move.permit', 'move.reserve'])

const MINUTE_MS = 60_000

const isWitnessOf = ({ state }: Pick<Proposed, 'state'>, peer: PeerId): boolean =>
  (state as Partial<SiteState>).witness === peer

export class Guard {
  readonly #site: string
  readonly #ports: Ports
  readonly #deps: () => Dependencies
  /** The number of journal lines about each peer in the current minute, and the last of those lines. */
  #noted = new Map<PeerId, { readonly count: number; readonly line: string }>()
  #minute = 0

  constructor(site: string, ports: Ports, deps: () => Dependencies) {
    this.#site = site
    this.#ports = ports
    this.#deps = deps
  }

  /**
   * Authorises and answers a peer's request, and filters the answer to what that peer's site may see. Before refusing,
   * it catches up with the log, because this peer's copy may lack a recent admission or recently granted rights.
   */
  *answer(request: Call<unknown> & { readonly from: PeerId }, send: Parameters<Gate>[1]): Routine<unknown> {
    const { from, method, params } = request
    const { context, tryToCatchUp, vmName } = this.#deps()
    let admitted = yield* attempt(this.#admit(request))
    const lagging = admitted.ok ? undefined : logThatMayLag(admitted.failure, method)
    if (lagging !== undefined) {
      yield* tryToCatchUp(lagging)
      admitted = yield* attempt(this.#admit(request))
    }
    const { name = '' } = params as { name?: string }
    const refused = admitted.ok ? undefined : this.#named(admitted.failure)
    if (refused !== undefined || isNoted(method)) this.#note(from, method, vmName(name) ?? name, refused)
    refuseIf(refused)
    const { params: passed, shown } = must(admitted)
    const answer = shown(yield* waitFor((done) => send(passed, done)))
    if (OFFERING.answers.has(method)) offer(context(), from, answer)
    return answer
  }

  *#admit({ from, hops, method, params }: Call<unknown> & { readonly from: PeerId }): Routine<gate.Admitted> {
    const { border, mesh, site } = this.#deps()
    const context = this.#deps().context()
    const { name = '' } = params as { name?: string }
    const isDestination = site.state.vms[name]?.move?.host === from
    const asker = { peer: from, site: this.#siteOf(from, this.#site, site), isDestination }
    refuseIf(
      refusesAsker(mesh.state, this.#site, asker, method, params) ??
        refusesEntry(context, { from, isPassedOn: hops > 1, method, params }),
    )
    if (asker.site === this.#site || (!border.isClosed && isTrusted(mesh.state, from)))
      return { params, shown: (answer) => answer }
    const { admitPeer } = yield* waitFor<typeof gate>((done) =>
      // The simulator resolves this path from node/features/.
      context.ports.load(() => import('../api/scopes/gate.ts'), done),
    )
    return yield* admitPeer(context, border, from, method as RequestName, params)
  }

  /**
   * Returns the reason why a proposal may not enter the log, or undefined if it may.
   * @throws GodwitError if the proposal's command cannot be decoded.
   */
  proposal(from: PeerId, asked: Asked, passedOn: boolean, group: Proposed): Failure | undefined {
    const { name } = group
    const isMesh = name === MESH_GROUP
    // Only a Raft group's leader proposes the group's timing and feature level, so another peer's proposal of them is
    // refused.
    if (asked.kind === 'timing' || asked.kind === 'feature')
      return this.#named({ code: 'FORBIDDEN', what: asked.kind, peer: from, allowed: 'leader' })
    // A witness at another site votes, but is not trusted like the other voters.
    const isVoter =
      votersOf(group.status().configuration).map(peerOf).includes(from) && !isWitnessOf(group, from)
    // Only a trusted voter may forward proposals, and the forwarding peer may have just lost its vote. NO_LEADER makes
    // the proposer send the proposal again.
    if (passedOn && !(isVoter && (!isMesh || isTrusted(this.#deps().mesh.state, from))))
      return { code: 'NO_LEADER', group: name, afterMs: 0 }
    // A peer may not propose in another peer's session, because the session's owner would mistake the result for the
    // answer to its own proposal.
    const owner = asked.kind === 'open' ? undefined : group.ownerOf(asked.session)
    if (!passedOn && ((asked.by ?? from) !== from || (owner ?? from) !== from))
      return this.#named({ code: 'FORBIDDEN', what: 'a session', peer: from, allowed: 'itself' })
    if (asked.kind === 'open') return undefined
    const { border, mesh, siteOf, vmName } = this.#deps()
    const site = this.#siteOf(from, siteOf(name), group)
    const known = { from, site, isVoter, mesh: mesh.state }
    const command = isMesh ? meshCommand.decode(asked.command) : siteCommand.decode(asked.command)
    const refusal = passedOn
      ? undefined
      : isMesh
        ? (refusesMeshProposal(command as MeshCommand, { ...known, state: mesh.state }) ??
          border.refusesCommand(from, command as MeshCommand))
        : refusesSiteProposal(command as SiteCommand, siteOf(name), {
            ...known,
            state: group.state as SiteState,
          })
    const refused = refusal && this.#named(refusal)
    const { by } = isMesh ? MESH.rows[(command as MeshCommand).kind] : rowFor(SITE, command as SiteCommand)
    if (refused !== undefined || by.role === 'operator') {
      const { vm = '', peer = '', id = '' } = command as { vm?: string; peer?: PeerId; id?: string }
      const subject = vmName(vm) ?? (mesh.state.peers[peer]?.name || vm || peer || id)
      this.#note(from, command.kind, subject, refused)
    }
    return refused
  }

  /**
   * Returns whether a peer may read a group's log. Every peer may read the mesh's log. A site's log is open to the
   * site's peers, the group's members, and the holders of log copies.
   */
  mayFollow(from: PeerId, group: Proposed): boolean {
    if (group.name === MESH_GROUP) return true
    const site = this.#deps().siteOf(group.name)
    const { copies = [] } = group.state as SiteState
    const isHolder = copies.includes(from) || isWitnessOf(group, from)
    if (group.isMember(from) || (isHolder && isTrusted(this.#deps().mesh.state, from))) return true
    return site !== undefined && this.#siteOf(from, site, group) === site
  }

  /**
   * Whether a peer may send Raft messages of a group. A peer of another site may only if it keeps a copy of the log, or
   * has recovered the group from its copy. A host that is configured to require signed commands from other sites lets
   * no such peer replace its log.
   */
  mayVote(from: PeerId, group: Proposed): boolean {
    const { border, mesh, siteOf } = this.#deps()
    if (border.isClosed && siteOf(group.name) === this.#site && border.disowns(from))
      return isWitnessOf(group, from)
    if (group.name === MESH_GROUP || group.isMember(from) || mesh.state.peers[from] === undefined) return true
    const begun = mesh.state.generations?.[siteOf(group.name) ?? '']
    return this.mayFollow(from, group) || peerOf(begun?.member ?? '') === from
  }

  /**
   * Returns the site that a peer counts as belonging to. While the mesh's log does not know the peer, as during a
   * recovery, a member of a site's group counts as a peer of that site. If the mesh's state is empty, every admitted
   * peer does.
   */
  #siteOf(
    peer: PeerId,
    site: string | undefined,
    group: Pick<Proposed, 'isMember' | 'state'>,
  ): string | undefined {
    const { state } = this.#deps().mesh
    if (isRemoved(state, peer)) return undefined
    const isTaken = (group.isMember(peer) || state.mesh === '') && !isWitnessOf(group, peer)
    const listed = state.peers[peer]?.site ?? (isTaken ? site : undefined)
    return listed === this.#site && this.#deps().border.disowns(peer) ? undefined : listed
  }

  /** Replaces the peer's id in a failure with the peer's name. */
  #named(refused: Failure): Failure {
    return 'peer' in refused ? { ...refused, peer: this.#nameOf(refused.peer) } : refused
  }

  #nameOf(peer: PeerId): string {
    return fullName(this.#deps().mesh.state, peer) ?? peer
  }

  #note(from: PeerId, what: string, subject: string, refused: Failure | undefined): void {
    const minute = Math.floor(this.#ports.clock.wallMs() / MINUTE_MS)
    if (minute !== this.#minute) this.#noted.clear()
    this.#minute = minute
    const last = this.#noted.get(from)
    const count = (last?.count ?? 0) + 1
    if (count > REQUESTS_NOTED_MAX) return
    const end = refused === undefined ? '' : `, refused: ${describeFailure(refused)}`
    const line = `${`${what} ${subject}`.trim()} by ${this.#nameOf(from)}${end}`
    // A peer repeats a refused proposal for a moment, in case this peer's log is behind.
    if (refused !== undefined && line === last?.line) return
    this.#noted.set(from, { count, line })
    const more = count === REQUESTS_NOTED_MAX ? '; its further requests in this minute are not logged' : ''
    this.#ports.events.record('peer-request', { subject: subject || what, text: line + more })
  }
}

/** Returns the log whose newest entries could lift a refusal. */
function logThatMayLag({ code }: Failure, method: string): GroupName | undefined {
  if (INVITED.has(method) && (code === 'SIGNATURE_NEEDED' || code === 'SITE_LIMITED')) return 'site'
  return ['FORBIDDEN', 'GUESTS_CLOSED', 'SITE_LIMITED'].includes(code) ? 'mesh' : undefined
}
