/** Collects the sites' offers to host a VM, and says why one was chosen (node/placement/sites/offers.ts). */
import { describeFailure, type Failure } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { spelled } from '../../../protocols/wording/phrases.ts'
import { attempt, parallel, type Routine } from '../../base/routine.ts'
import { policyOf } from '../../placement/policy/site-policy.ts'
import { pointsAt, rulesOf } from '../../placement/rules.ts'
import { type Offer, type Scored, shortlist } from '../../placement/sites/offers.ts'
import { meanOf } from '../../placement/sites/prices.ts'
import type { ChoiceView } from '../../rpc/choice-view.ts'
import { isMet } from '../../vm/clauses.ts'
import type { NewSpec } from '../../vm/spec/spec.ts'
import { connectedOf } from '../../toolkit/lookup.ts'
import { reachableHosts } from './reachable-hosts.ts'
import { askSite, type Site } from '../../toolkit/ask-site.ts'
import { type Emulable, whyForeign } from '../../placement/architectures.ts'
import { learnAbilities } from './host-abilities.ts'
import type { Context, Handlers } from './context.ts'

/** The most refusing sites that an answer names, and the longest text of each reason. */
const REFUSALS = { countMax: 16, lengthMax: 300 }
/** The time after which no further round of sites is asked, so that the command gets its answer before it times out. */
const ROUNDS_MS = 8_000

type Request<T> = {
  readonly id?: VmId
  readonly spec: Pick<NewSpec, 'memoryMiB'> & Emulable
  readonly isMetered: (site: string) => boolean
  /** Asks a site to choose a host, without changing anything. */
  readonly probe: (site: Site) => Routine<T & { readonly host: string }>
}

export type Refusal = { readonly site: string; readonly why: string; readonly failure?: Failure }
export type Offered<T> = Omit<Offer, 'seconds'> & { readonly found: T }
export type Collected<T> = { readonly offers: Offered<T>[]; readonly refusals: Refusal[] }

/** Asks the sites in rounds, the most promising first, until a site offers a host for the VM. */
export function* collectOffers<T>(context: Context, request: Request<T>): Routine<Collected<T>> {
  const { clock } = context.ports
  const { spec } = request
  const { candidates, unasked } = candidatesFor(context, request)
  /**
   * The offers of hosts with another CPU architecture, which would emulate the guest. They are used only if every site
   * would emulate it.
   */
  const foreign: Offered<T>[] = []
  const refused: Refusal[] = []
  function* collect(site: Site): Routine<Offered<T>[]> {
    const offer = yield* attempt(askForOffer(context, request, site))
    if (!offer.ok) {
      const { failure } = offer
      refused.push({ site: site.name, why: whyNot(failure).slice(0, REFUSALS.lengthMax), failure })
      return []
    }
    const why = whyForeign(spec, offer.value.arch)
    if (why === undefined) return [offer.value]
    foreign.push(offer.value)
    refused.push({ site: site.name, why: `${offer.value.host} ${why}` })
    return []
  }
  const rounds = shortlist(candidates, spec.memoryMiB)
  const endMs = clock.nowMs() + ROUNDS_MS
  let offers: Offered<T>[] = []
  while (offers.length === 0 && rounds.length > 0 && clock.nowMs() < endMs)
    offers = (yield* parallel(rounds.shift() ?? [], collect)).flat()
  if (offers.length === 0 && foreign.length > 0 && foreign.length === refused.length + unasked.length)
    return { offers: foreign, refusals: [] }
  const others = rounds.flat().map((site) => ({
    site: site.name,
    why: `not asked: ${site.isMetered ? 'the line is metered' : 'other sites came first'}`,
  }))
  return { offers, refusals: [...refused, ...unasked, ...others].slice(0, REFUSALS.countMax) }
}

function candidatesFor(context: Context, { isMetered, spec }: Request<unknown>) {
  const { agreement, config, observation } = context
  const { prefer, require } = rulesOf({ rules: spec.placement })
  const unasked: Refusal[] = []
  const candidates = Object.values(agreement.mesh.state.sites).flatMap(({ id, name }) => {
    const isOwn = id === config.identity.site
    const broken = require.find((clause) => clause.kind === 'site' && !isMet(clause, name))
    if (broken !== undefined || (!isOwn && connectedOf(context, id).length === 0)) {
      unasked.push({ site: name, why: broken ? `it does not meet ${broken.text}` : 'it is not connected' })
      return []
    }
    const { memoryCommittedMiB = 0, memoryMiB: allMiB = 0 } = observation.digest(id)?.digest ?? {}
    const met = prefer.filter(({ clause }) => clause.kind === 'site' && isMet(clause, name))
    const points = met.reduce((sum, { weight }) => sum + weight, 0)
    return [{ id, name, isOwn, points, isMetered: isMetered(id), freeMiB: allMiB - memoryCommittedMiB }]
  })
  return { candidates, unasked }
}

function* askForOffer<T>(context: Context, { id: vm, probe, spec }: Request<T>, site: Site) {
  const found = yield* probe(site)
  const terms = yield* askSite(context, site, 'site.offer', { host: found.host, vm, rules: spec.placement })
  return { ...terms, site: site.name, found }
}

function whyNot(failure: Failure): string {
  if (failure.code === 'MOVE_REFUSED') return spelled(failure.why)
  if (failure.code !== 'NO_HOST') return describeFailure(failure)
  return failure.reasons.map(({ host, why }) => `${host} ${spelled(why)}`).join(', ')
}

/**
 * Builds the failure for a VM that no site accepts. HOST_ASLEEP takes precedence, because the command then wakes that
 * host and asks again.
 */
export const noSiteFor = (vm: string, refusals: readonly Refusal[]): Failure =>
  refusals.find(({ failure }) => failure?.code === 'HOST_ASLEEP')?.failure ?? {
    code: 'NO_HOST',
    vm,
    reasons: refusals.map(({ site, why }) => ({ host: `site ${site}`, why })),
    next: 'godwit capacity',
  }

export const choiceOf = (offers: readonly (Offer & Scored)[], refusals: readonly Refusal[]): ChoiceView => ({
  offers: offers.map(({ host, parts, score, seconds, site }) => ({ site, host, score, parts, seconds })),
  refusals: refusals.map(({ site, why }) => ({ site, why })),
})

export const SITE_OFFERS = {
  *'site.offer'(context, { params: { host: id, rules, vm } }) {
    // The hosts are asked, because a host that has just joined has not published its architecture yet.
    const learnt = yield* learnAbilities(context)
    const host = reachableHosts(context, learnt, vm).find((each) => each.id === id || each.name === id)
    if (host === undefined) refuse({ code: 'NOT_FOUND', what: 'peer', name: id })
    const { cpus, diskBytes, memoryMiB } = host.capacity
    const { prices } = policyOf(context.agreement.site.state)
    return {
      host: host.name,
      arch: host.published?.abilities?.arch,
      capacity: { cpus, memoryMiB, diskBytes },
      held: host.committed,
      points: pointsAt(host, { id: vm ?? '', rules }).reduce((sum, { points }) => sum + points, 0),
      price: prices && { unit: prices.unit, mean: meanOf(prices.hourly) },
    }
  },
} satisfies Handlers
