/**
 * `vm move --to auto`, on the VM's host. A VM with `placement.otherSites` goes to the best offer of all sites, its own included. Any
 * other stays in its site; if that has no host for it, the refusal names a site that has one.
 */
import type { PeerId } from '../../../protocols/ids.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { oneByOne, orAfter } from '../../base/tasks.ts'
import { LAN_BYTES_PER_S, ranked, WAN_BYTES_PER_S } from '../../placement/sites/offers.ts'
import type { MoveForecast } from '../../rpc/views.ts'
import { demandOf } from '../../state/capacity.ts'
import type { SiteVm } from '../../state/site.ts'
import { specOf } from '../../vm/stored-spec.ts'
import type { Context } from '../../toolkit/context.ts'
import type { Target } from './preflight.ts'
import type { Site } from '../../toolkit/old/ask-site.ts'
import { choiceOf, collectOffers, noSiteFor, type Offered, type Refusal } from '../placement/offers.ts'
import { boundTo } from '../../placement/groups.ts'

/** For all forecasts of one choice: the command waits 30 s for its job. A later one still serves the next request. */
const FORECASTS_MS = 12_000
/** A command asks for its forecast and then for the move. Both go by the same figures, and so to the same site. */
const FORECAST_KEPT_MS = 60_000
/** A refusal does not wait longer for the site that it could name. */
const ADVICE_MS = 3_000

type Found = Target & { readonly host: PeerId }

type Move = {
  readonly vm: SiteVm
  /** Its fleet keeps it at its site. */
  readonly isBound: boolean
  /** As for a move to that site. */
  readonly check: (site: string, done: Done<Target>) => void
  readonly forecast: (to: Found, done: Done<MoveForecast>) => void
  readonly restartsGuest: (to: Target) => boolean
}

export function chooseDestination(context: Context, move: Move, done: Done<Target>): void {
  const { config, ports } = context
  const { name } = move.vm
  // Other sites may ask such a host for a move with `auto`, and could enter the guest where it arrives.
  const mayLeave = config.guestAccess !== 'site' && allowsOtherSites(context, move.vm)
  move.check(config.identity.site, (home) => {
    if (move.isBound) return done(home)
    const refusal = home.ok ? undefined : home.failure
    // An election, or a host that wakes, is no reason to leave the site.
    if (refusal !== undefined && refusal.code !== 'NO_HOST' && refusal.code !== 'MOVE_REFUSED')
      return done(home)
    if (mayLeave)
      return askSites(context, move, home, (offers, refusals) =>
        choose(context, move, offers, refusals, done),
      )
    if (refusal === undefined) return done(home)
    const advise = ([offer]: Offered<Found>[]): void => {
      if (offer === undefined) return done(home)
      const next = `godwit vm move ${config.identity.siteName}/${name} --to ${offer.site}, where ${offer.host} can take it`
      done(failed({ ...refusal, next: refusal.next === undefined ? next : `${next}; or ${refusal.next}` }))
    }
    askSites(
      context,
      move,
      home,
      orAfter(ports.clock, ADVICE_MS, () => done(home), advise),
    )
  })
}

/** The others of a `together` group would follow the first that leaves. */
function allowsOtherSites({ agreement }: Context, vm: SiteVm): boolean {
  const allows = (each: SiteVm): boolean => specOf(each).placement?.otherSites === true
  return allows(vm) && boundTo(vm, Object.values(agreement.site.state.vms), () => true).every(allows)
}

function askSites(
  context: Context,
  { check, vm }: Move,
  home: Outcome<Target>,
  done: (offers: Offered<Found>[], refusals: Refusal[]) => void,
): void {
  const { budgets, config } = context
  const probe = ({ id }: Site, found: Done<Found>): void => {
    const checked: Done<Target> = (to) => found(to.ok ? ok({ ...to.value, host: to.value.host ?? '' }) : to)
    if (id === config.identity.site) return checked(home)
    const spent = budgets.spent() ?? budgets.spent(id)
    if (spent === undefined) check(id, checked)
    else found(failed({ code: 'BUDGET_SPENT', site: spent }))
  }
  const isMetered = (site: string): boolean =>
    site !== config.identity.site && (budgets.isMetered(site) || (budgets.isMetered() && home.ok))
  collectOffers<Found>(context, { id: vm.id, spec: specOf(vm), probe, isMetered }, done)
}

function choose(
  context: Context,
  move: Move,
  offered: Offered<Found>[],
  refusals: Refusal[],
  done: Done<Target>,
): void {
  const { config, ports, shared } = context
  const { vm } = move
  const cold = offered.filter(({ found }) => move.restartsGuest(found))
  const worse = cold.length < offered.length ? cold : []
  const able = offered.filter((offer) => !worse.includes(offer))
  const others = [...worse.map(({ site }) => ({ site, why: 'the guest would have to restart' })), ...refusals]
  const { diskBytes, memoryMiB } = demandOf(vm)
  const endMs = ports.clock.nowMs() + FORECASTS_MS
  const measure = (
    offer: Offered<Found>,
    next: (offers: (Offered<Found> & { seconds: number })[]) => void,
  ): void => {
    const { found, site } = offer
    const usual = found.site === config.identity.site ? LAN_BYTES_PER_S : WAN_BYTES_PER_S
    const guess = (): void => next([{ ...offer, seconds: (diskBytes + memoryMiB * 1024 ** 2) / usual }])
    const measured: Done<MoveForecast> = (made) => {
      if (made.ok)
        return next([{ ...offer, seconds: made.value.wireBytes / (made.value.bytesPerSecond ?? usual) }])
      if (made.failure.code !== 'MOVE_REFUSED') return guess()
      others.unshift({ site, why: `${offer.host} has no space for its disks` })
      next([])
    }
    const leftMs = endMs - ports.clock.nowMs()
    if (able.length === 1) return next([{ ...offer, seconds: 0 }])
    if (leftMs <= 0) return guess()
    const question = `forecast ${vm.id} ${vm.epoch.join()} ${found.host} ${move.restartsGuest(found)}`
    shared.get<MoveForecast>(
      question,
      FORECAST_KEPT_MS,
      (made) => move.forecast(found, made),
      orAfter(ports.clock, leftMs, guess, measured),
    )
  }
  // In turn, because tests of speed would share this site's uplink.
  oneByOne(able, measure, (measured) => {
    const offers = ranked(measured.flat())
    done(
      offers[0]
        ? ok({ ...offers[0].found, choice: choiceOf(offers, others) })
        : failed(
            refusals.find(({ failure }) => failure?.code === 'HOST_ASLEEP')?.failure ??
              noSiteFor(vm.name, others),
          ),
    )
  })
}
