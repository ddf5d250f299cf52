/**
 * Provides the balancing data for `godwit status` and the status page: each site's advice, and whether this site has
 * the capacity to lose a host.
 */
import { spelled } from '../../../protocols/wording/phrases.ts'
import type { Routine } from '../../base/routine.ts'
import { logsOf } from '../../placement/hosts.ts'
import { losses } from '../../placement/planner/plan.ts'
import { recommendationOf } from '../../placement/policy/advice.ts'
import { policyOf } from '../../placement/policy/site-policy.ts'
import { whyNoStart } from '../../placement/start-needs.ts'
import { isWitness } from '../../state/site.ts'
import { nameOfPeer } from '../../toolkit/lookup.ts'
import { adviceOf } from '../balance/loop.ts'
import { hostsOfSite } from '../placement/load.ts'
import { runSearch } from '../placement/search.ts'
import { snapshotting } from '../placement/site-snapshot.ts'
import type { Known } from './problems/problems.ts'
import type { Rooms } from './problems/survival.ts'
import type { Context } from './context.ts'

/**
 * The analysis of whether the site can lose a host is cached for this time, multiplied by the numbers of VMs and of
 * hosts. That gives a minute in the largest site, and a negligible time in a small site.
 */
const SHARED_MS = 0.06

export function knownAdvice(context: Context): Pick<Known, 'advice' | 'recommended'> {
  const { agreement, config, observation } = context
  const advice = adviceOf(context)
  const recommended = Object.values(agreement.mesh.state.sites).flatMap(({ id, name }) => {
    const known =
      id === config.identity.site
        ? recommendationOf(agreement.site.state, advice)
        : observation.digest(id)?.digest.recommended
    return known === undefined ? [] : { ...known, name }
  })
  return { advice, recommended }
}

export function* findRooms(context: Context): Routine<Rooms> {
  const { agreement, shared } = context
  const hosts = hostsOfSite(context).length
  const vms = Object.keys(agreement.site.state.vms).length
  if (hosts < 2 || vms === 0) return new Map()
  function* finding(): Generator<void, Rooms> {
    const snapshot = yield* snapshotting(context)
    const names = new Map(snapshot.vms.map(({ id, name }) => [id, name]))
    const all = yield* losses(snapshot, policyOf(agreement.site.state).planner)
    return new Map(
      all.map(({ host, missing, stranded }) => [
        host,
        {
          fits: stranded.length === 0,
          stranded: stranded.map((id) => names.get(id) ?? id),
          missing,
          ...obstacleOf(context, host, stranded),
        },
      ]),
    )
  }
  return yield* shared.answer('rooms', hosts * vms * SHARED_MS, () => runSearch(finding()))
}

/**
 * Returns a reason if no other host could start any of the VMs that the loss of a host would strand, however much
 * capacity it had. It is the first reason found.
 */
function obstacleOf(context: Context, lost: string, stranded: readonly string[]): { why?: string } {
  const { agreement, observation } = context
  const { hosts, vms } = agreement.site.state
  const others = Object.values(hosts).filter((host) => host.id !== lost && !isWitness(host))
  let why: string | undefined
  for (const vm of stranded.flatMap((id) => vms[id] ?? []))
    for (const { id } of others) {
      const lacks = whyNoStart(vm, id, observation.sample(id)?.sample.abilities, logsOf(agreement))
      if (lacks === undefined) return {}
      why ??= `${nameOfPeer(context, id)}: ${spelled(lacks.why)}`
    }
  return why === undefined ? {} : { why }
}
