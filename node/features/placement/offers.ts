/** Collects the offers of sites for a VM, and says why one was chosen (node/placement/sites/offers.ts). */
import { describeFailure, type Failure } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import { spelled } from '../../../protocols/phrases.ts'
import { all } from '../../base/tasks.ts'
import { policyOf } from '../../placement/policy/site-policy.ts'
import { pointsAt, rulesOf } from '../../placement/rules.ts'
import { type Offer, type Scored, shortlist } from '../../placement/sites/offers.ts'
import { meanOf } from '../../placement/sites/prices.ts'
import type { ChoiceView } from '../../rpc/choice-view.ts'
import { isMet } from '../../vm/clauses.ts'
import type { NewSpec } from '../../vm/spec.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { connectedOf } from '../../toolkit/lookup.ts'
import { reachableHosts } from './reachable-hosts.ts'
import { askSite, type Site } from '../../toolkit/old/ask-site.ts'
import { type Emulable, whyForeign } from '../../placement/architectures.ts'
import { learnAbilitiesCb } from './host-abilities.ts'

/** Sites without an offer that an answer names, and the length of each reason. */
const REFUSALS = { countMax: 16, lengthMax: 300 }
/** No further round begins after this, so that the command gets its answer. */
const ROUNDS_MS = 8_000

type Request<T> = {
  readonly id?: VmId
  readonly spec: Pick<NewSpec, 'memoryMiB'> & Emulable
  readonly isMetered: (site: string) => boolean
  /** Has the site choose a host, without a change. */
  readonly probe: (site: Site, done: Done<T & { readonly host: string }>) => void
}

export type Refusal = { readonly site: string; readonly why: string; readonly failure?: Failure }
export type Offered<T> = Omit<Offer, 'seconds'> & { readonly found: T }

export function collectOffers<T>(
  context: Context,
  { id: vm, isMetered, probe, spec }: Request<T>,
  done: (offers: Offered<T>[], refusals: Refusal[]) => void,
): void {
  const { agreement, config, observation, ports } = context
  const { memoryMiB, placement: rules } = spec
  /** Of hosts that would emulate the guest. They count only where every site would. */
  const foreign: Offered<T>[] = []
  const { prefer, require } = rulesOf({ rules })
  const [refused, unasked]: [Refusal[], Refusal[]] = [[], []]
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
  const ask = (site: Site, offered: (offers: Offered<T>[]) => void): void => {
    const refuse = (failure: Failure): void => {
      refused.push({ site: site.name, why: whyNot(failure).slice(0, REFUSALS.lengthMax), failure })
      offered([])
    }
    probe(site, (found) => {
      if (!found.ok) return refuse(found.failure)
      askSite(context, site, ['site.offer', { host: found.value.host, vm, rules }], (terms) => {
        if (!terms.ok) return refuse(terms.failure)
        const offer = { ...terms.value, site: site.name, found: found.value }
        const why = whyForeign(spec, offer.arch)
        if (why === undefined) return offered([offer])
        foreign.push(offer)
        refused.push({ site: site.name, why: `${offer.host} ${why}` })
        offered([])
      })
    })
  }
  const rounds = shortlist(candidates, memoryMiB)
  const endMs = ports.clock.nowMs() + ROUNDS_MS
  const next = (offers: Offered<T>[]): void => {
    const round = offers.length === 0 && ports.clock.nowMs() < endMs ? rounds.shift() : undefined
    if (round !== undefined) return all(round, ask, (answers) => next(answers.flat()))
    if (offers.length === 0 && foreign.length > 0 && foreign.length === refused.length + unasked.length)
      return done(foreign, [])
    const others = rounds.flat().map((site) => ({
      site: site.name,
      why: `not asked: ${site.isMetered ? 'the line is metered' : 'other sites came first'}`,
    }))
    done(offers, [...refused, ...unasked, ...others].slice(0, REFUSALS.countMax))
  }
  next([])
}

function whyNot(failure: Failure): string {
  if (failure.code === 'MOVE_REFUSED') return spelled(failure.why)
  if (failure.code !== 'NO_HOST') return describeFailure(failure)
  return failure.reasons.map(({ host, why }) => `${host} ${spelled(why)}`).join(', ')
}

/** On HOST_ASLEEP the command wakes that host, and asks again. */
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

export const OFFERS = {
  'site.offer'(context, { params: { host: id, rules, vm }, done }) {
    // A host that has just joined has not published its architecture yet.
    learnAbilitiesCb(context, (learnt) => {
      const host = reachableHosts(context, learnt, vm).find((each) => each.id === id || each.name === id)
      if (host === undefined) return done(failed({ code: 'NOT_FOUND', what: 'peer', name: id }))
      const { cpus, diskBytes, memoryMiB } = host.capacity
      const { prices } = policyOf(context.agreement.site.state)
      done(
        ok({
          host: host.name,
          arch: host.published?.abilities?.arch,
          capacity: { cpus, memoryMiB, diskBytes },
          held: host.committed,
          points: pointsAt(host, { id: vm ?? '', rules }).reduce((sum, { points }) => sum + points, 0),
          price: prices && { unit: prices.unit, mean: meanOf(prices.hourly) },
        }),
      )
    })
  },
} satisfies HandlersCb
