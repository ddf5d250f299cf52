/** This peer among the peers of its mesh: which of them it knows, what they may ask and propose, and what it asks them. */
import type { Identity } from '../../storage/records.ts'
import { handlers } from '../api/dispatch.ts'
import { Guard } from '../api/permission-check.ts'
import { Border } from '../api/signers/border.ts'
import type { Agreement } from '../cluster/agreement/agreement.ts'
import { KnownPeers } from '../cluster/peers/known-peers.ts'
import { Patience } from '../base/patience.ts'
import { Removal } from '../cluster/peers/removal.ts'
import type { Ports } from '../ports.ts'
import { type CheckPermission, PeerRequests } from '../rpc/peer-requests.ts'
import { refusesEntry } from '../toolkit/closed-guests.ts'
import { tryToCatchUp } from '../toolkit/logs.ts'
import type { Context } from '../features/context.ts'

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
  readonly patience: Patience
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
      tryToCatchUp: (group) => tryToCatchUp(deps.context(), group),
      vmName: (vm) => agreement().site.state.vms[vm]?.name,
      border: this.border,
      refusesEntry: (request) => refusesEntry(deps.context(), request),
    }))
    const checkPermission: CheckPermission = (from, method, params, done, hops) => {
      const runner = deps.context().bugs.runner(method)
      runner.run(this.permissions.question(from, method, params, hops), (outcome) =>
        done(outcome.ok ? undefined : outcome.failure),
      )
    }
    this.patience = new Patience(ports)
    this.rpc = new PeerRequests(
      ports.transport,
      handlers(deps.context, () => refusal ?? this.removal.failure()),
      checkPermission,
      (failure, isForwarded) => agreement().explained(failure, isForwarded),
      this.patience,
    )
  }
}
