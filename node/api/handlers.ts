/** The function that answers each row of node/rpc/operations.ts and peer-questions.ts. */
import { ok } from '../../protocols/outcome.ts'
import { answerWith } from '../observation/missed-digests.ts'
import type { Call } from '../rpc/call.ts'
import type { CallOf, RequestName } from '../rpc/operations.ts'
import type { Context } from './context.ts'
import { showCuts } from './cuts.ts'
import { checkJournals, listJournals } from './events/journal-checks.ts'
import { listEvents } from './events/list.ts'
import { listNews } from './events/since.ts'
import { atLeader } from './forwarding.ts'
import { answerHistory, showHistory } from './history.ts'
import { findImages, listImages, showImage } from './images/catalog.ts'
import { exportImage, verifyImage } from './images/image-jobs.ts'
import { importImage } from './images/import.ts'
import { deleteKept, deleteKeptOfVm, listKept } from './images/kept-commands.ts'
import { locateImage } from './images/locations.ts'
import { removeImage, renameImage } from './images/names.ts'
import { pinImage } from './images/pin.ts'
import { pruneImages, confirmCopies } from './images/prune.ts'
import { publishImage, unpublishImage } from './images/publish.ts'
import { planPull } from './images/pull-plan.ts'
import { pullImage } from './images/pull.ts'
import { jobsOfSite, listAllJobs, showJobPage } from './jobs/list.ts'
import { moveBatch, storePlan } from './jobs/plans.ts'
import { cancelJob, showJob } from './jobs/show-and-cancel.ts'
import { answerLoad, showTop } from './load.ts'
import { checkAtSite, checkOnHost } from './moves/destination-checks.ts'
import { answerCost } from './moves/forecast.ts'
import { answerChecks } from './moves/guest-checks.ts'
import { moveVm } from './moves/move.ts'
import { answerRecordedMove } from './moves/recorded-moves.ts'
import { forecastWithoutChecks, rehearseMove } from './moves/rehearsal.ts'
import { askDialBacks } from './peers/dial-back.ts'
import { drainPeer, removePeer, showPeerVms, showPeerVotes } from './peers/drain-and-remove.ts'
import { createToken, revokeToken } from './peers/join-tokens.ts'
import { createOperatorToken, listPlaces, removeOperator, showOperators } from './peers/operators.ts'
import { removeSite } from './peers/remove-site.ts'
import { createViewerToken } from './peers/viewer-tokens.ts'
import { isElectable, readPosition, saveSnapshot, showHealth, transferLeadership } from './raft-handlers.ts'
import { answerRoundTrips, showRoundTrips } from './round-trips.ts'
import { showLinks } from './show-links.ts'
import { showProblems, showStatusWithProblems } from './show-problems.ts'
import { showAllGroups, showNamedPeer, showPeers, showPlan, showSites, showTokens } from './show.ts'
import { testAlerts } from './test-alert.ts'
import { connectGuest, openConsole, openScreen, runInGuest, showAddresses, showVmLog } from './vms/access.ts'
import { listVms, showVmPage } from './vms/all-vms.ts'
import { setVm } from './vms/changes.ts'
import { createVm } from './vms/creation.ts'
import { deleteVm } from './vms/deletion.ts'
import { answerAbilities } from './vms/host-abilities.ts'
import { answerQuotaCheck } from './vms/placement-quota.ts'
import { pauseVm, resetVm, restartVm, resumeVm, startVm, stopVm } from './vms/power.ts'
import { answerSearch } from './vms/search.ts'
import { showVmDetail, showVmUserData } from './vms/show.ts'

/** Answers by `call.done`, once; a GodwitError that it throws is the answer, too. */
export type Run<C = Call<never>> = (context: Context, call: C) => void

/** Answers with a view of what this peer knows. */
const view =
  (show: (context: Context) => unknown): Run<Call> =>
  (context, { done }) =>
    done(ok(show(context)))

export const HANDLERS: { readonly [M in RequestName]: Run<CallOf<M>> } = {
  events: listEvents,
  'events.news': listNews,
  'audit.list': listJournals,
  'audit.verify': checkJournals,

  'raft.list': view(showAllGroups),
  'raft.health': showHealth,
  'raft.cuts': showCuts,
  'raft.transfer': transferLeadership,
  'raft.snapshot.save': saveSnapshot,

  'image.list': listImages,
  'image.show': showImage,
  'image.import': importImage,
  'image.locations': locateImage,
  'image.plan': planPull,
  'image.pull': pullImage,
  'image.publish': publishImage,
  'image.unpublish': unpublishImage,
  'image.export': exportImage,
  'image.verify': verifyImage,
  'image.pin': pinImage,
  'image.rename': renameImage,
  'image.remove': removeImage,
  'image.kept': listKept,
  'image.kept.delete': deleteKept,
  'image.prune': pruneImages,

  'job.list': view(jobsOfSite),
  'job.list-all': listAllJobs,
  'job.show': showJob,
  'job.cancel': cancelJob,

  status: view(showStatusWithProblems),
  problems: view(showProblems),
  links: view(showLinks),
  'round-trips': showRoundTrips,
  'alert.test': testAlerts,
  history: showHistory,
  top: showTop,
  'peer.list': view(showPeers),
  'peer.show': showNamedPeer,
  'peer.drain': drainPeer,
  'peer.remove': removePeer,
  'peer.dial-backs': askDialBacks,
  'site.list': view(showSites),
  'site.remove': removeSite,
  'token.create': createToken,
  'token.create-viewer': createViewerToken,
  'token.list': view(showTokens),
  'token.revoke': revokeToken,

  'token.create-operator': createOperatorToken,
  'operator.list': view(showOperators),
  'operator.remove': removeOperator,
  'operator.places': view(listPlaces),

  'vm.logs': showVmLog,
  'vm.console': openConsole,
  'vm.screen': openScreen,
  'vm.exec': runInGuest,
  'vm.addresses': showAddresses,
  'guest.connect': connectGuest,

  'vm.set': setVm,
  'host.abilities': answerAbilities,

  'vm.start': startVm,
  'vm.stop': stopVm,
  'vm.restart': restartVm,
  'vm.reset': resetVm,
  'vm.pause': pauseVm,
  'vm.resume': resumeVm,

  'vm.list': listVms,
  'vm.show': showVmDetail,
  'vm.user-data': showVmUserData,
  'vm.create': createVm,
  'vm.delete': deleteVm,
  'vm.move': moveVm,
  'vm.move-batch': moveBatch,
  'vm.forecast': forecastWithoutChecks,
  'vm.rehearse': rehearseMove,
  'vm.plan': view(showPlan),

  'move.reserve': (context, call) =>
    atLeader(context, call, () => context.moves.reservations.reserve(call.params, call.done)),
  'move.check': checkAtSite,
  'move.check-host': checkOnHost,
  'guest.check': answerChecks,
  'move.cost': answerCost,
  'user-data.keep': ({ ports }, { params, done }) => ports.userData.put(params.name, params.userData, done),
  'vm.variables': ({ ports }, { params, done }) =>
    ports.drivers.disks.variables(params.name, (outcome) =>
      done(outcome.ok ? ok({ variables: Buffer.from(outcome.value ?? []).toString('base64') }) : outcome),
    ),
  'job.page': showJobPage,
  'plan.store': storePlan,
  'job.recorded': answerRecordedMove,
  'vm.find': answerSearch,
  'vm.page': showVmPage,
  'digests.read': ({ observation }, { params, done }) =>
    done(ok(answerWith(observation.forwardable(params.sites)))),
  'history.read': answerHistory,
  'load.read': answerLoad,
  'round-trips.read': answerRoundTrips,
  'image.find': findImages,
  'kept.delete': deleteKeptOfVm,
  'image.room': answerQuotaCheck,
  'image.vouch': confirmCopies,
  'raft.read': readPosition,
  'raft.electable': (context, { params, done }) =>
    done(ok({ electable: isElectable(context, params.group, params.without) })),
  'peer.votes': showPeerVotes,
  'peer.lives': showPeerVms,
}
