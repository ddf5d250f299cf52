/** This peer among the peers of its mesh: which of them it knows, what they may ask and propose, and what it asks them. */
import type { Agreement } from '../cluster/agreement/agreement.ts'
import { Border } from '../api/signers/border.ts'
import { refusesEntry } from '../toolkit/closed-guests.ts'
import type { Context } from '../toolkit/context.ts'
import { handlers } from '../api/dispatch.ts'
import { PeerRequests } from '../rpc/peer-requests.ts'
import { Guard } from '../api/permission-check.ts'
import { withCurrent } from '../toolkit/old/logs.ts'
import { KnownPeers } from '../cluster/peers/known-peers.ts'
import { Removal } from '../cluster/peers/removal.ts'
import type { Identity } from '../../storage/records.ts'
import type { Ports } from '../ports.ts'

type Dependencies = {
  /** Made last; no operation is performed before. */
  readonly context: () => Context
  /** Why the data folder may not be acted on; undefined when it may. */
  readonly mismatch: string | undefined
  readonly left: () => void
  /** Made after the network, because groups talk through it. */
  groups(): { readonly agreement: Agreement; siteOf(group: string): string | undefined }
}

export class Network {
  readonly knownPeers: KnownPeers
  readonly removal: Removal
  readonly permissions: Guard
  readonly border: Border
  readonly rpc: PeerRequests

  constructor(identity: Identity, ports: Ports, deps: Dependencies) {
    const { mismatch: why } = deps
    const refusal = why === undefined ? undefined : ({ code: 'DATA_MISMATCH', why } as const)
    const agreement = (): Agreement => deps.groups().agreement
    this.knownPeers = new KnownPeers(() => agreement().mesh.state.peers, ports)
    this.removal = new Removal(identity, ports, () => agreement().mesh, deps.left)
    this.border = new Border(deps.context)
    this.permissions = new Guard(identity.site, ports, () => ({
      mesh: agreement().mesh,
      site: agreement().site,
      siteOf: (group) => deps.groups().siteOf(group),
      withCurrentMesh: (run) => withCurrent({ agreement: agreement(), rpc: this.rpc, ports }, ['mesh'], run),
      withCurrentSite: (run) => withCurrent({ agreement: agreement(), rpc: this.rpc, ports }, ['site'], run),
      vmName: (vm) => agreement().site.state.vms[vm]?.name,
      border: this.border,
      refusesEntry: (request) => refusesEntry(deps.context(), request),
    }))
    this.rpc = new PeerRequests(
      ports.transport,
      handlers(deps.context, () => refusal ?? this.removal.failure()),
      (...question) => this.permissions.question(...question),
      (failure, isForwarded) => agreement().explained(failure, isForwarded),
    )
  }
}
