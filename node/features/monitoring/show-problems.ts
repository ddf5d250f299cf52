/** What this peer knows, for node/features/monitoring/problems/problems.ts. */
import { type Known, problemsOf } from './problems/problems.ts'
import { FLEETS } from '../../../protocols/features.ts'
import { showSigners } from '../mesh/signers.ts'
import { survivalOf } from './problems/survival.ts'
import { findRooms, knownAdvice } from './balance-status.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { recoveredVms } from '../failover/lost-site/recovered.ts'
import { showJobs, showPeers, showSites, showStatus } from '../mesh/show.ts'
import { showFleets } from '../fleets/views.ts'
import { showVms } from '../vms/list.ts'
import { ok } from '../../../protocols/outcome.ts'
import type { Breach } from '../../placement/breaches.ts'
import { findBreachesCb } from '../placement/rule-checks.ts'
import { findLostVolumes } from '../volumes/views.ts'
import { leftByRemovals } from '../failover/lost-site/removed-hosts.ts'
import { withRemedyFacts } from './remedy-facts.ts'
import { withAllVmsCb } from '../vms/all-vms.ts'

export const STATUS = {
  status: (context, { done }) =>
    findRooms(context, (rooms) =>
      withKnown(context, (known) => {
        const survival = survivalOf(known, rooms)
        done(ok({ ...known.status, problems: problemsOf(known), ...(survival && { survival }) }))
      }),
    ),
  problems: (context, { done }) => withKnown(context, (known) => done(ok(problemsOf(known)))),
} satisfies HandlersCb

function withKnown(context: Context, run: (known: Known) => void): void {
  withAllVmsCb(context, () =>
    findBreachesCb(context, (breaches) =>
      withRemedyFacts(context, knownTo(context, showStatus(context), breaches), run),
    ),
  )
}

const knownTo = (context: Context, status: Known['status'], breaches: readonly Breach[]): Known => ({
  nowMs: context.ports.clock.wallMs(),
  status,
  sites: showSites(context),
  peers: showPeers(context),
  vms: showVms(context),
  jobs: showJobs(context),
  fleets: showFleets(context),
  recovered: recoveredVms(context),
  ...leftByRemovals(context),
  breaches,
  lostVolumes: findLostVolumes(context),
  signers: showSigners(context),
  hasUnpublishedSigners: context.border.isClosed && context.agreement.mesh.lacks(FLEETS) !== undefined,
  ...knownAdvice(context),
  witness: context.agreement.site.state.witness,
  // With `off` the operator has said that something else has the login.
  isEndpointOpen: status.httpReaders === 'everyone' && context.config.http.tokens === 'auto',
})
