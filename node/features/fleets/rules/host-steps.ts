/**
 * Decides what a site's leader does next for the fleet of hosts, and what it reports. The code is pure, and
 * node/features/fleets/site-hosts.ts asks the hosts.
 *
 * Invariants: one host switches at a time, and only after the site has reported to the mesh that it has begun. After a
 * failure all hosts of the site roll back. No host installs a revision permanently until all hosts have passed and the
 * revision is stable.
 */
import type { SiteFleetState } from '../../../../protocols/fleets.ts'
import type { HostProgress } from '../../../rpc/operations/fleet-sites.ts'
import type { MeshFleet } from '../../../state/fleets/mesh-fleets.ts'
import type { Head } from '../../../state/fleets/site-fleets.ts'

/** A host as the site's leader sees it. If `progress` is undefined, the host has not answered for `silentMs`. */
export type SeenHost = {
  readonly name: string
  readonly progress: HostProgress | undefined
  readonly silentMs: number
  readonly isAsleep: boolean
}

type Facts = {
  readonly head: Head
  /** The number of the revision that the hosts should run, or 0 for a rollback (`wantedRevision`). */
  readonly wanted: number
  /**
   * The reason why no host may restart its peer at present, or undefined if a host may. It is empty outside the site's
   * update window, which needs no explanation.
   */
  readonly whyNotNow: string | undefined
  readonly deadlineMs: number
}

export type HostStep = {
  readonly state: SiteFleetState
  readonly why?: string
  readonly order?: { readonly kind: 'begin' | 'keep' | 'wake'; readonly hosts: readonly SeenHost[] }
  /** The reason for a failed upgrade, which the leader records in the site's log. */
  readonly failure?: string
}

/** The time allowed for two reboots. During its upgrade a host may be silent for this long plus two deadlines. */
const REBOOTS_MS = 30 * 60_000

/**
 * Returns the number of the revision that a site's hosts should run. 0 means that each host rolls back to its last
 * stable revision.
 */
export function wantedRevision({ revisions }: MeshFleet, { failed, target }: Head): number {
  const listed = revisions.find(({ file }) => file.image === target?.file)
  const isOff = listed?.end === 'withdrawn' || target?.isPruned || failed?.revision === target?.revision
  return listed === undefined || isOff ? 0 : listed.number
}

export function hostStepOf(facts: Facts, hosts: readonly SeenHost[]): HostStep {
  const step = progressOf(facts, hosts)
  const { failed, isHeld, target } = facts.head
  if (isHeld) return { state: 'held' }
  if (facts.wanted !== 0) return step
  // The order for a host to roll back is passed on, whatever state the site reports.
  const order = step.order?.kind === 'begin' && { order: step.order }
  if (failed !== undefined && failed.revision === target?.revision)
    return { state: 'failed', why: failed.why, ...order }
  if (step.state !== 'current') return step
  return target?.isPruned
    ? { state: 'pruned' }
    : { state: 'left', why: step.why || 'its hosts have gone back' }
}

function progressOf({ deadlineMs, head, wanted, whyNotNow }: Facts, hosts: readonly SeenHost[]): HostStep {
  const having = (...states: HostProgress['state'][]): SeenHost[] =>
    hosts.filter(({ progress }) => progress && states.includes(progress.state))
  const about = (state: SiteFleetState, [host]: readonly SeenHost[], otherwise = ''): HostStep => {
    const why = host?.progress?.why || otherwise
    return { state, why: why && `${host?.name}: ${why}` }
  }
  const reported = head.report?.target === head.target?.revision ? head.report?.state : undefined
  const hasBegun = reported === 'updating' || reported === 'baking'
  const silent = hosts.filter(({ progress }) => progress === undefined)
  const asleep = silent.filter(({ isAsleep }) => isAsleep)
  const lost = silent.filter(
    ({ isAsleep, silentMs }) => hasBegun && !isAsleep && silentMs > REBOOTS_MS + 2 * deadlineMs,
  )
  const failed = [...having('failed'), ...lost]
  if (failed.length > 0 && wanted !== 0)
    return { state: 'updating', failure: about('failed', failed, 'it has not come back').why ?? '' }
  if (having('updating').length > 0) return about('updating', having('updating'))
  if (having('blocked').length > 0) return about('blocked', having('blocked'))
  if (having('fetching').length > 0) return { state: 'fetching' }

  const [next] = having('ready')
  // A rollback does not wait for silent hosts. A host that fails or sleeps after the update has finished does not
  // concern the fleet either.
  if (silent.length > 0 && (next === undefined ? reported !== 'current' : wanted !== 0)) {
    if (asleep.length < silent.length)
      return about(
        hasBegun ? 'updating' : 'blocked',
        silent.filter(({ isAsleep }) => !isAsleep),
        'it does not answer',
      )
    if (whyNotNow === undefined) return { state: 'waiting', order: { kind: 'wake', hosts: asleep } }
  }
  if (next !== undefined || (asleep.length > 0 && reported !== 'current')) {
    if (whyNotNow !== undefined || next === undefined) return { state: 'waiting', why: whyNotNow ?? '' }
    const order = { kind: 'begin', hosts: [next] } as const
    return { ...about('updating', [next]), ...((reported === 'updating' || wanted === 0) && { order }) }
  }
  if (having('baking').length > 0) return { state: 'baking' }
  const passed = having('passed')
  const due = passed.filter(({ progress }) => whyNotNow === undefined || !progress?.holdsLevel)
  const order = head.target?.isProven && due.length > 0 && { order: { kind: 'keep', hosts: due } as const }
  const noted = (hosts: readonly SeenHost[]): SeenHost[] => hosts.filter(({ progress }) => progress?.why)
  // A host that has passed its checks but reports a problem has failed to install the revision permanently, and tries
  // again.
  if (order && noted(due).length > 0) return { ...about('blocked', noted(due)), ...order }
  return { ...about('current', noted(having('kept', 'passed'))), ...order }
}
