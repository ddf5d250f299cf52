/**
 * Sets up this peer's dealings with the other peers of its mesh: which peers it knows, what they may request and
 * propose, and its own requests to them.
 */
import type { Identity } from '../../storage/records.ts'
import { handlers } from '../api/dispatch.ts'
import { Guard } from '../api/permission-check.ts'
import { Border } from '../api/signers/border.ts'
import type { Agreement } from '../cluster/agreement/agreement.ts'
import { MeshAuthority } from '../cluster/agreement/mesh-authority.ts'
import { KnownPeers } from '../cluster/peers/known-peers.ts'
import { Patience } from '../base/patience.ts'
import { Removal } from '../cluster/peers/removal.ts'
import { answerCallers } from '../cluster/peers/successor-answers.ts'
import type { Ports } from '../ports.ts'
import { type Gate, PeerRequests } from '../api/peer-requests.ts'
import { offer, OFFERING } from '../toolkit/relations.ts'
import { tryToCatchUp } from '../toolkit/logs.ts'
import type { Context } from '../features/context.ts'

type Dependencies = {
  /** Returns the context of operations. The context is created last, and no operation runs before that. */
  readonly context: () => Context
  /** The reason why this peer must not act on its data folder, or undefined if it may. */
  readonly mismatch: string | undefined
  readonly left: () => void
  /**
   * Returns the component that runs the Raft groups. It is a getter because groups communicate through the network, and
   * so are created later.
   */
  groups(): { readonly agreement: Agreement; siteOf(group: string): string | undefined }
}

export class Network {
  readonly knownPeers: KnownPeers
  readonly removal: Removal
  readonly permissions: Guard
  readonly border: Border
  readonly authority: MeshAuthority
  readonly patience: Patience
  readonly rpc: PeerRequests

  constructor(identity: Identity, ports: Ports, deps: Dependencies) {
    const { mismatch: why } = deps
    const refusal = why === undefined ? undefined : ({ code: 'DATA_MISMATCH', why } as const)
    const agreement = (): Agreement => deps.groups().agreement
    this.knownPeers = new KnownPeers(
      () => agreement().mesh.state.peers,
      ports,
      () => this.authority.successor,
    )
    this.border = new Border(deps.context)
    this.authority = new MeshAuthority(identity.site, () => agreement().mesh, this.border)
    this.removal = new Removal(identity, ports, () => agreement().mesh, this.authority, deps.left)
    answerCallers(ports.transport, () => agreement().mesh.state)
    this.permissions = new Guard(identity.site, ports, () => ({
      mesh: agreement().mesh,
      site: agreement().site,
      siteOf: (group) => deps.groups().siteOf(group),
      tryToCatchUp: (group) => tryToCatchUp(deps.context(), group),
      // Other sites keep asking for the recovery points of a VM that has left, so its name may come from its newest
      // point.
      vmName: (vm) => agreement().site.state.vms[vm]?.name ?? deps.context().points.nameOf(vm),
      border: this.border,
      context: deps.context,
    }))
    const gate: Gate = (request, send, done) =>
      deps.context().bugs.runner(request.method).run(this.permissions.answer(request, send), done)
    this.patience = new Patience(ports)
    this.rpc = new PeerRequests(
      ports.transport,
      handlers(deps.context, () => refusal ?? this.removal.failure()),
      gate,
      (failure, isForwarded) => agreement().explained(failure, isForwarded),
      this.patience,
    )
    this.rpc.versionOf = (peer) => deps.context().observation.versionOf(peer)
    this.rpc.onSent = (peer, method, params) => {
      if (OFFERING.requests.has(method)) offer(deps.context(), peer, params)
    }
  }
}
