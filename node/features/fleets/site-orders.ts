/** `fleet show`, and the orders for one site. They need that site alone. */
import { newUlid } from '../../../protocols/ids.ts'
import { FLEET_COUNT_MAX } from '../../../protocols/limits.ts'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import { until } from '../../base/tasks.ts'
import { isConflict } from './rules/local-changes.ts'
import { changesOf, nameOf, placedIn } from './rules/members.ts'
import { ORDERS } from './rules/orders.ts'
import type { Params } from '../../rpc/operations.ts'
import type { FleetSite } from '../../rpc/operations/fleet-sites.ts'
import { fleetNamed } from '../../state/mesh-fleets.ts'
import { fleetAt, type SiteFleet } from '../../state/site-fleets.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { refuse } from '../../toolkit/old/forwarding.ts'
import { atNamedLeader, atNamedSite } from '../../toolkit/old/ask-site.ts'
import { commitEntry } from './site-entries.ts'

/** One for each VM, and as many that lose against the leader's own. */
const ENTRIES_MAX = 2 * FLEET_COUNT_MAX + 2
/** The answer waits so long for the report that follows from the order. */
const REPORT_MS = 1_000
/** For all entries of an order. */
const ORDER_MS = 20_000

export const FLEET_ORDERS = {
  'fleet.site': (context, call) =>
    atNamedSite(context, call, {}, () => call.done(ok(show(context, find(context, call.params.name))))),

  'fleet.order'(context, call) {
    const [{ done, params }, { agreement, config, ports }] = [call, context]
    const { name, order, site = config.identity.siteName } = params
    atNamedLeader(
      context,
      call,
      { check: `godwit fleet show ${name} --site ${site}`, timeoutMs: ORDER_MS },
      () => {
        const now = (): SiteFleet => fleetAt(agreement.site.state, name)
        // A site may hold a fleet whose first wave has not reached it.
        const before =
          order === 'hold' && fleetNamed(agreement.mesh.state, name) ? now() : find(context, name)
        carryOut(context, params, ENTRIES_MAX, (outcome) => {
          if (!outcome.ok) return done(outcome)
          if (order === 'adopt' && !params.dryRun && placedIn(agreement.site.state, now()).length === 0)
            return done(failed({ code: 'NOT_FOUND', what: 'vm', name }))
          const { version } = now()
          const isReported = (): boolean => version === before.version || now().version > version
          until(ports.clock, REPORT_MS, isReported, () => done(ok(show(context, now()))))
        })
      },
    )
  },
} satisfies HandlersCb

function carryOut(context: Context, params: Params<'fleet.order'>, left: number, done: Done<unknown>): void {
  const { agreement, config, ports } = context
  const fleet = fleetAt(agreement.site.state, params.name)
  const next = ORDERS[params.order](
    agreement.site.state,
    fleet,
    `${config.identity.site}-${newUlid(ports.clock.wallMs(), ports.dice)}`,
  )
  if (!next.ok || next.value === undefined || params.dryRun) return done(next)
  if (left === 0) return done(failed({ code: 'BUSY', vm: fleet.name, by: 'its update' }))
  commitEntry(context, fleet, next.value, (outcome) =>
    outcome.ok || outcome.failure.code === 'STALE'
      ? carryOut(context, params, left - 1, done)
      : done(outcome),
  )
}

function find({ agreement, config }: Context, name: string): SiteFleet {
  const fleet = fleetAt(agreement.site.state, name)
  return fleet.version > 0
    ? fleet
    : refuse({ code: 'NOT_FOUND', what: 'fleet', name: `${name} at site ${config.identity.siteName}` })
}

function show({ agreement, config }: Context, fleet: SiteFleet): FleetSite {
  const [{ state: site }, { failed: last, report }] = [agreement.site, fleet.head]
  const { revision = 0, state = 'fetching', target = 0, why = '' } = report ?? {}
  return {
    name: fleet.name,
    site: config.identity.siteName,
    revision,
    target,
    state,
    why,
    failed: last ? `revision ${last.revision}: ${last.why}` : '',
    vms: fleet.members.map(({ has, index, isSpare, phase, vm: id }) => {
      const { name = nameOf(fleet.name, index), renewal, wanted = '' } = site.vms[id] ?? {}
      const isGone = wanted === '' && phase !== 'creating' && phase !== 'released'
      return {
        id,
        name,
        revision: has.revision,
        phase: isGone
          ? 'deleted'
          : renewal
            ? 'restarting'
            : isSpare && phase !== 'released'
              ? 'spare'
              : phase,
        wanted,
      }
    }),
    changes: placedIn(site, fleet).flatMap((placed) =>
      changesOf(placed).map((each) => ({
        vm: placed.vm.name,
        key: each.key,
        site: each.site,
        files: each.files,
        conflict: isConflict(each),
      })),
    ),
  }
}
