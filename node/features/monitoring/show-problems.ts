/**
 * Answers the requests `status` and `problems` by collecting this peer's knowledge for
 * node/features/monitoring/problems/problems.ts.
 */
import type { Routine } from '../../base/routine.ts'
import type { Breach } from '../../placement/breaches.ts'
import { networksOf } from '../../state/networks.ts'
import { storedLogOf } from '../../toolkit/stored-logs.ts'
import { unconfirmedHosts } from '../failover/lost-site/mesh-log.ts'
import { recoveredVms } from '../failover/lost-site/recovered.ts'
import { leftByRemovals } from '../failover/lost-site/removed-hosts.ts'
import { showFleets } from '../fleets/views.ts'
import { showJobs, showPeers, showSites, showStatus } from '../mesh/show.ts'
import { showSigners } from '../mesh/signers.ts'
import { findBreaches } from '../placement/rule-checks.ts'
import { showCopies } from '../images/copy-views.ts'
import { refreshVms } from '../vms/all-vms.ts'
import { showVms } from '../vms/list.ts'
import { whyNotInherited } from '../vms/own-rule.ts'
import { findLostVolumes } from '../volumes/views.ts'
import { wantedAtRelease } from '../../vm/restore-bars.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { siteRule } from '../../vm/protection/site-rule.ts'
import { findRooms, knownAdvice } from './balance-status.ts'
import { hostsBeingReplaced } from '../../state/spares.ts'
import { droppedVms } from './problems/dropped-vms.ts'
import { findSharedPorts } from './problems/ingress-rows.ts'
import { findLeftBehind } from './problems/left-behind.ts'
import { findMissedRules } from './problems/missed-rules.ts'
import { findOverdueTakeovers } from './problems/overdue-takeovers.ts'
import { type Known, problemsOf } from './problems/problems.ts'
import { survivalOf } from './problems/survival.ts'
import { trustLines } from './problems/trust.ts'
import { setupNotesOf } from './problems/setup-notes.ts'
import { withoutCopyOf } from './problems/without-copy.ts'
import { addRemedyFacts } from './remedy-facts.ts'
import { problemsIn } from './scoped-problems.ts'
import type { Context, Handlers } from './context.ts'

export const STATUS = {
  *status(context, { params: scope }) {
    if ((scope.project ?? scope.site) !== undefined) {
      // The facts for remedies are not fetched, because they come from the whole mesh.
      const facts = yield* collectOwnFacts(context)
      return { ...facts.status, problems: problemsIn(facts, scope) }
    }
    const rooms = yield* findRooms(context)
    const known = yield* collectFacts(context)
    const survival = survivalOf(known, rooms)
    const trust = trustLines(known)
    return {
      ...known.status,
      problems: problemsOf(known),
      ...(trust.length > 0 && { trust }),
      ...(survival && { survival }),
      ...withoutCopyOf(known.vms),
      ...setupNotesOf(context),
    }
  },
  *problems(context) {
    return problemsOf(yield* collectFacts(context))
  },
} satisfies Handlers

function* collectOwnFacts(context: Context): Routine<Known> {
  yield* refreshVms(context)
  const breaches = yield* findBreaches(context)
  return knownTo(context, showStatus(context), breaches)
}

function* collectFacts(context: Context): Routine<Known> {
  const known = yield* collectOwnFacts(context)
  const sharedPorts = findSharedPorts(networksOf(context.agreement.mesh.state), known.peers)
  const overdueTakeovers = findOverdueTakeovers(context.agreement.mesh.state, known, (vm) =>
    context.points.nameOf(vm),
  )
  const leftBehind = findLeftBehind(context.agreement.mesh.state, known, (site) => storedLogOf(context, site))
  const backupsOfSite = (site: string) => siteRule(storedLogOf(context, site)?.protect).backups ?? []
  return yield* addRemedyFacts(context, {
    ...known,
    sharedPorts,
    overdueTakeovers,
    leftBehind,
    backupsOfSite,
  })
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
  unconfirmed: unconfirmedHosts(context),
  ...leftByRemovals(context),
  dropped: droppedVms(context.agreement.mesh.state),
  beingReplaced: hostsBeingReplaced(context.agreement.mesh.state),
  breaches,
  missedRules: findMissedRules(
    context.agreement.mesh.state,
    (site) => storedLogOf(context, site),
    whyNotInherited(context) === undefined,
  ),
  lostVolumes: findLostVolumes(context),
  restore: context.agreement.site.state.restore,
  unreleased: Object.values(context.agreement.site.state.vms).flatMap((vm) =>
    wantedAtRelease(specOf(vm).barred) ? { name: vm.name, site: status.site } : [],
  ),
  unsavedVolumes: context.backupTurns.volumeFaults().map((each) => ({ ...each, site: status.site })),
  imageCopies: showCopies(context),
  signers: showSigners(context),
  clones: context.ports.transport.clones?.(),
  refusers: context.ports.transport.refusers?.(),
  ...knownAdvice(context),
  witness: context.agreement.site.state.witness,
})
