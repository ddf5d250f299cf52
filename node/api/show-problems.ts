/** What this peer knows, for node/problems/problems.ts. */
import { type Known, problemsOf } from '../problems/problems.ts'
import type { Context } from './context.ts'
import { showJobs, showPeers, showSites, showStatus } from './show.ts'
import type { ProblemView, StatusView } from '../rpc/views.ts'
import { showVms } from './vms/list.ts'

export const showProblems = (context: Context): ProblemView[] =>
  problemsOf(knownTo(context, showStatus(context)))

export function showStatusWithProblems(context: Context): StatusView {
  const status = showStatus(context)
  return { ...status, problems: problemsOf(knownTo(context, status)) }
}

const knownTo = (context: Context, status: Known['status']): Known => ({
  nowMs: context.ports.clock.wallMs(),
  status,
  sites: showSites(context),
  peers: showPeers(context),
  vms: showVms(context),
  jobs: showJobs(context),
  // With `off` the operator has said that something else has the login.
  isEndpointOpen: status.httpReaders === 'everyone' && context.config.http.tokens === 'auto',
})
