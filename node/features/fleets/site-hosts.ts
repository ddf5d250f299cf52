/**
 * Polls the site's hosts for their progress in a fleet of hosts, and sends them the orders that rules/host-steps.ts
 * decides. Runs at a site's leader.
 */
import { describeFailure } from '../../../protocols/errors.ts'
import type { FleetReport } from '../../../protocols/fleets.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { isActive } from '../../../protocols/rate/schedule.ts'
import { attempt, parallel, type Routine, sleep } from '../../base/routine.ts'
import type { MeshFleet } from '../../state/fleets/mesh-fleets.ts'
import { admittedOf } from '../../state/mesh-index.ts'
import { fleetAt, type Head } from '../../state/fleets/site-fleets.ts'
import { ask, askHere } from '../../toolkit/ask.ts'
import { uniqueNameOf } from '../../toolkit/lookup.ts'
import type { Rest } from '../../toolkit/loops.ts'
import { type HostStep, hostStepOf, type SeenHost, wantedRevision } from './rules/host-steps.ts'
import type { HostTerms } from './rules/host-terms.ts'
import { commitEntry } from './site-entries.ts'
import {
  confirm,
  followMesh,
  isPaused,
  type Leader,
  localTime,
  publishReport,
  startChore,
  STEPS_LOOP,
} from './site-leader.ts'

/** The pause between two polls of the hosts, keyed by the site's state. The polls cause no traffic outside the site. */
const PAUSE_MS: Readonly<Record<string, number>> = {
  fetching: 2_000,
  updating: 2_000,
  baking: 2_000,
  waiting: 10_000,
}
const IDLE_MS = 60_000

export function* leadHosts(own: Leader, listed: MeshFleet): Routine<Rest> {
  const { site } = own.context.agreement
  const fleet = fleetAt(site.state, own.name)
  const { failed, isHeld, target } = fleet.head
  const isKnown = yield* followMesh(own, listed, fleet)
  const { refused, target: offered } = (isKnown && own.offer) || {}
  const failure = own.chores.get('offer')?.failure
  if (target !== undefined) {
    // A change to any of these values gives the task a new key, which ends the pause between polls.
    const key = JSON.stringify([
      target.file,
      target.isProven,
      wantedRevision(listed, fleet.head),
      failed,
      isHeld,
    ])
    for (const [other, { isBusy }] of own.chores)
      if (other[0] === '[' && other !== key && !isBusy) own.chores.delete(other)
    yield* startChore(own, key, visitHosts(own, listed, offered !== undefined || !isKnown))
  }
  let report = own.hosts?.report.target === target?.revision ? own.hosts?.report : undefined
  if (refused !== undefined)
    report = {
      ...reportOf(own, [], { state: 'blocked', why: describeFailure(refused.failure) }),
      target: refused.revision,
    }
  else if (isHeld) report = { ...(report ?? reportOf(own, [], { state: 'held' })), state: 'held' }
  return { restMs: report ? yield* publishReport(own, fleet, report) : Infinity, failure }
}

function* visitHosts(own: Leader, listed: MeshFleet, isOutdated: boolean): Routine {
  const { context, name } = own
  const { agreement, config, observation, ports } = context
  const fleet = fleetAt(agreement.site.state, name)
  const { head } = fleet
  const revision = wantedRevision(listed, head)
  const terms = JSON.parse(head.target?.terms ?? '{}') as Partial<HostTerms>
  const silentSinceMs = new Map<string, number>()
  const hosts = yield* parallel(
    admittedOf(agreement.mesh.state.peers, config.identity.site),
    function* (host) {
      const isAsleep = observation.liveness.isAsleep(host.peer)
      const reply = isAsleep
        ? undefined
        : yield* attempt(ask(context, host.peer, 'fleet.host', { name, revision }))
      const sinceMs = own.hosts?.silentSinceMs.get(host.peer) ?? ports.clock.nowMs()
      if (reply?.ok === false) silentSinceMs.set(host.peer, sinceMs)
      const progress = reply?.ok ? reply.value : undefined
      return {
        peer: host.peer,
        name: uniqueNameOf(context, host.peer),
        progress,
        isAsleep,
        silentMs: ports.clock.nowMs() - sinceMs,
      }
    },
  )
  // The leader is upgraded last, so that the site needs only one election.
  hosts.sort((a, b) => Number(a.peer === config.identity.peer) - Number(b.peer === config.identity.peer))
  const facts = { head, wanted: revision, deadlineMs: terms.deadlineMs ?? 0 }
  let step = hostStepOf({ ...facts, whyNotNow: isOutdated ? '' : whyNotNow(own, listed, head, terms) }, hosts)
  const confirmed = step.order?.kind === 'begin' && revision !== 0 && (yield* attempt(confirm(own)))
  if (confirmed && !confirmed.ok)
    step = hostStepOf({ ...facts, whyNotNow: describeFailure(confirmed.failure) }, hosts)
  // Catching up with the mesh may have revealed that the rollout was withdrawn or paused, which makes this step stale.
  const now = agreement.mesh.state.fleets?.[name]
  if (now?.steps !== listed.steps || fleetAt(agreement.site.state, name).version !== fleet.version) return
  own.hosts = { report: reportOf(own, hosts, step), silentSinceMs }
  if (step.failure !== undefined) {
    const failed = { revision, digest: terms.digest ?? '', why: step.failure.slice(0, 300) }
    return yield* commitEntry(context, fleet, { head: { ...head, failed } })
  }
  for (const { peer } of hosts.filter((host) => step.order?.hosts.includes(host)))
    yield* attempt(giveOrder(own, peer, revision, step.order?.kind ?? 'wake'))
  context.loops.wake(STEPS_LOOP)
  yield* sleep(step.order ? (PAUSE_MS['updating'] ?? 0) : (PAUSE_MS[step.state] ?? IDLE_MS))
}

function whyNotNow(
  own: Leader,
  listed: MeshFleet,
  head: Head,
  { timeZone, window }: Partial<HostTerms>,
): string | undefined {
  if (window && !isActive(window, localTime(own, timeZone))) return ''
  const isCandidate = wantedRevision(listed, head) !== 0 && !head.target?.isProven
  return isCandidate && isPaused(listed, head) ? 'its rollout does not go on' : undefined
}

const giveOrder = (
  { context, name }: Leader,
  peer: PeerId,
  revision: number,
  order: 'begin' | 'keep' | 'wake',
): Routine<unknown> =>
  order === 'wake'
    ? askHere(context, 'peer.wake', { name: peer, why: `fleet ${name} upgrades it`, dryRun: false })
    : ask(context, peer, 'fleet.host', { name, revision, order })

function reportOf(
  { context, name }: Leader,
  hosts: readonly SeenHost[],
  { state, why = '' }: HostStep,
): FleetReport {
  const { level, state: site } = context.agreement.site
  const { report, target } = fleetAt(site, name).head
  const revisions = hosts.flatMap(({ progress }) => progress?.revision ?? [])
  const revision = revisions.length > 0 ? Math.min(...revisions) : (report?.revision ?? 0)
  // For a host that does not answer, the site's last report tells whether it is still trying out a fleet revision.
  const isUnkept =
    hosts.length > 0 ? hosts.some(({ progress }) => (progress ?? report)?.isUnkept) : report?.isUnkept
  return {
    name,
    revision,
    target: target?.revision ?? 0,
    state,
    why,
    running: 0,
    level,
    ...(isUnkept && { isUnkept }),
  }
}
