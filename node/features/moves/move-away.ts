/**
 * Chooses the destination of `vm move --to auto`, on the VM's host. A VM with `placement.otherSites` goes to the best
 * offer of all sites, including its own site. Any other VM stays in its site. If that site has no host for the VM, the
 * refusal names a site that has one.
 */
import { WAN_BYTES_PER_S } from '../../../protocols/limits.ts'
import { must, type Outcome, refuse } from '../../../protocols/outcome.ts'
import { attempt, type Routine, within } from '../../base/routine.ts'
import { LAN_BYTES_PER_S, ranked } from '../../placement/sites/offers.ts'
import type { MoveForecast } from '../../rpc/views.ts'
import { demandOf } from '../../state/capacity.ts'
import { siteNamed } from '../../state/mesh.ts'
import { mayAdvise } from '../../state/advised-sites.ts'
import type { SiteVm } from '../../state/site.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import type { Target } from './preflight.ts'
import type { Site } from '../../toolkit/ask-site.ts'
import { choiceOf, type Collected, collectOffers, noSiteFor, type Offered } from '../placement/offers.ts'
import { boundTo } from '../../placement/groups.ts'
import type { Context } from './context.ts'

/**
 * The time limit for all move forecasts that are made to choose one destination, because the command waits only 30 s
 * for its job. A forecast that ends later is still cached for the next request.
 */
const FORECASTS_MS = 12_000
/**
 * The time for which a forecast is cached. A command asks for a forecast and then for the move, and both must use the
 * same figures to choose the same site.
 */
const FORECAST_KEPT_MS = 60_000
/** The longest time that a refusal waits to find another site that it can suggest. */
const ADVICE_MS = 3_000

type Move = {
  readonly vm: SiteVm
  /** Whether the VM's fleet forbids moving it to another site. */
  readonly isBound: boolean
  /** Checks a move to that site, and returns the host that the site chooses. */
  readonly check: (site: string) => Routine<Target>
  readonly forecast: (to: Target) => Routine<MoveForecast>
  readonly restartsGuest: (to: Target) => boolean
}

export function* chooseDestination(context: Context, move: Move): Routine<Target> {
  const { guestAccess, identity } = context.config
  // A host that keeps other sites out of its guests never chooses another site. Otherwise another site could request a
  // move with `auto`, and enter the guest where it arrives.
  const mayLeave = guestAccess !== 'site' && allowsOtherSites(context, move.vm)
  const home = yield* attempt(move.check(identity.site))
  if (move.isBound) return must(home)
  const refusal = home.ok ? undefined : home.failure
  // Other refusals by the VM's own site fail the move, because an election, or a host that wakes, is no reason for the
  // VM to leave the site.
  if (refusal !== undefined && refusal.code !== 'NO_HOST' && refusal.code !== 'MOVE_REFUSED') refuse(refusal)
  if (mayLeave) return yield* chooseOffer(context, move, yield* askSites(context, move, home))
  if (refusal === undefined) return must(home)
  const collected = yield* within(ADVICE_MS, askSites(context, move, home))
  const { state } = context.agreement.mesh
  const offer =
    collected?.offers.find(({ site }) => mayAdvise(siteNamed(state, site), identity.siteName)) ??
    refuse(refusal)
  const next = `godwit vm move ${identity.siteName}/${move.vm.name} --to ${offer.site}, where ${offer.host} can take it`
  refuse({ ...refusal, next: refusal.next === undefined ? next : `${next}; or ${refusal.next}` })
}

/**
 * Returns whether the VM and all members of its `together` groups allow other sites, because the members would follow
 * the first VM that leaves.
 */
function allowsOtherSites({ agreement }: Context, vm: SiteVm): boolean {
  const allows = (each: SiteVm): boolean => specOf(each).placement?.otherSites === true
  return allows(vm) && boundTo(vm, Object.values(agreement.site.state.vms), () => true).every(allows)
}

function askSites(context: Context, { check, vm }: Move, home: Outcome<Target>): Routine<Collected<Target>> {
  const { budgets, config } = context
  function* probe({ id }: Site): Routine<Target> {
    const isHome = id === config.identity.site
    const spent = isHome ? undefined : (budgets.spent() ?? budgets.spent(id))
    if (spent !== undefined) refuse({ code: 'BUDGET_SPENT', site: spent })
    return isHome ? must(home) : yield* check(id)
  }
  const isMetered = (site: string): boolean =>
    site !== config.identity.site && (budgets.isMetered(site) || (budgets.isMetered() && home.ok))
  return collectOffers<Target>(context, { id: vm.id, spec: specOf(vm), probe, isMetered })
}

function* chooseOffer(
  context: Context,
  move: Move,
  { offers, refusals }: Collected<Target>,
): Routine<Target> {
  const cold = offers.filter(({ found }) => move.restartsGuest(found))
  const worse = cold.length < offers.length ? cold : []
  const able = offers.filter((offer) => !worse.includes(offer))
  const others = [...worse.map(({ site }) => ({ site, why: 'the guest would have to restart' })), ...refusals]
  const endMs = context.ports.clock.nowMs() + FORECASTS_MS
  const timed: (Offered<Target> & { seconds: number })[] = []
  // The moves to the candidate sites are forecast one after the other, because parallel speed tests would share this
  // site's uplink.
  for (const offer of able) {
    const seconds = able.length === 1 ? 0 : yield* estimateSeconds(context, move, offer.found, endMs)
    if (seconds !== undefined) timed.push({ ...offer, seconds })
    else others.unshift({ site: offer.site, why: `${offer.host} has no space for its disks` })
  }
  const ranking = ranked(timed)
  const best = ranking[0] ?? refuse(noSiteFor(move.vm.name, others))
  return { ...best.found, choice: choiceOf(ranking, others) }
}

/**
 * Estimates the transfer time of a move from a forecast, or from the VM's size if no forecast arrives by `endMs`.
 * Returns `undefined` if the host refuses the disks.
 */
function* estimateSeconds(
  context: Context,
  move: Move,
  to: Target,
  endMs: number,
): Routine<number | undefined> {
  const { config, ports, shared } = context
  const { diskBytes, memoryMiB } = demandOf(move.vm)
  const usual = to.site === config.identity.site ? LAN_BYTES_PER_S : WAN_BYTES_PER_S
  const guess = (diskBytes + memoryMiB * 1024 ** 2) / usual
  const leftMs = endMs - ports.clock.nowMs()
  if (leftMs <= 0) return guess
  const question = `forecast ${move.vm.id} ${move.vm.epoch.join()} ${to.host} ${move.restartsGuest(to)}`
  const made = yield* within(
    leftMs,
    attempt(shared.answer(question, FORECAST_KEPT_MS, () => move.forecast(to))),
  )
  if (made?.ok === true) return made.value.wireBytes / (made.value.bytesPerSecond ?? usual)
  return made?.failure.code === 'MOVE_REFUSED' ? undefined : guess
}
