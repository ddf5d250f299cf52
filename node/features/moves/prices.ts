/**
 * Finds the cheapest hours in a site's price table. The site itself computes them, because its table is in its own time
 * zone.
 */
import { refuse } from '../../../protocols/outcome.ts'
import { printWindow } from './host/cutover-window.ts'
import { policyOf, type Prices } from '../../placement/policy/site-policy.ts'
import { cheapestWindow, comingHours, meanOf } from '../../placement/sites/prices.ts'
import type { Params } from '../../rpc/operations.ts'
import { atNamedSite } from '../../toolkit/ask-site.ts'
import type { Context, Handlers } from './context.ts'

export const PRICES = {
  *'site.prices'(context, call) {
    const { config, ports } = context
    const { params } = call
    yield* atNamedSite(context, call)
    const prices = pricesOf(context)
    const { wallTime: zone } = config.limits
    const hours = comingHours(prices, zone, ports.clock.wallMs(), 48)
    const best = cheapestWindow(hours, params.hours)
    return {
      site: config.identity.siteName,
      unit: prices.unit,
      window: printWindow(best, zone, best.atMs),
      startsAt: new Date(best.atMs).toISOString(),
      price: best.price,
      priceNow: meanOf(hours.slice(0, params.hours).map(({ price }) => price)),
      mean: meanOf(prices.hourly),
    }
  },
} satisfies Handlers

/**
 * Turns the option `cheapestHours` into a cutover window. Runs at the VM's host.
 * @throws GodwitError USAGE
 */
export function withCheapestWindow<P extends Params<'vm.forecast'>>(context: Context, params: P): P {
  if (params.cheapestHours === undefined) return params
  const hours = comingHours(
    pricesOf(context),
    context.config.limits.wallTime,
    context.ports.clock.wallMs(),
    24,
  )
  const { from, until } = cheapestWindow(hours, params.cheapestHours)
  return { ...params, window: { from, until } }
}

function pricesOf({ agreement, config }: Context): Prices {
  const { siteName } = config.identity
  const next = `godwit site prices ${siteName} --file prices.csv --unit EUR/kWh`
  return (
    policyOf(agreement.site.state).prices ??
    refuse({ code: 'USAGE', why: `the policy of site ${siteName} has no prices`, next })
  )
}
