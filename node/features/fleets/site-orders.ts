/** Handles `fleet show` and the operator's orders for one site. Only that site has to be reachable. */
import { newUlid } from '../../../protocols/ids.ts'
import { FLEET_COUNT_MAX } from '../../../protocols/limits.ts'
import { must, refuse } from '../../../protocols/outcome.ts'
import { attempt, parallel, poll, type Routine } from '../../base/routine.ts'
import type { Params } from '../../rpc/operations.ts'
import type { FleetSite } from '../../rpc/operations/fleet-sites.ts'
import { fleetNamed } from '../../state/fleets/mesh-fleets.ts'
import { fleetAt, type SiteFleet } from '../../state/fleets/site-fleets.ts'
import { askPeers } from '../../toolkit/ask-peers.ts'
import { atNamedLeader, atNamedSite } from '../../toolkit/ask-site.ts'
import { isConflict } from './rules/local-changes.ts'
import { changesOf, nameOf } from './rules/members.ts'
import { type Order, ORDERS } from './rules/orders.ts'
import { commitEntry } from './site-entries.ts'
import { placedIn } from '../../state/fleets/fleet-vms.ts'
import type { Context, Handlers } from './context.ts'

/**
 * The most log entries that one operator's command on a site's fleet proposes: one for each VM, and as many again for
 * proposals that lose a race against the leader's own entries.
 */
const ENTRIES_MAX = 2 * FLEET_COUNT_MAX + 2
/** The longest time that the answer to an operator's command waits for the site's updated fleet report. */
const REPORT_MS = 1_000
/** The timeout for all log entries of one operator's command together. */
const ORDER_MS = 20_000

export const FLEET_ORDERS = {
  *'fleet.site'(context, call) {
    yield* atNamedSite(context, call)
    const { downloads, name } = call.params
    const shown = show(context, find(context, name))
    if (downloads === undefined) return shown
    const hosts = Object.keys(context.agreement.site.state.hosts)
    const asked = yield* parallel(hosts, (host) => askPeers(context, 'fleet.downloads', { name }, host))
    return { ...shown, downloads: asked.flatMap(({ answers }) => [...answers.values()].flat()) }
  },

  *'fleet.order'(context, call) {
    const { agreement, config } = context
    const { name, order, site = config.identity.siteName } = call.params
    const check = `godwit fleet show ${name} --site ${site}`
    yield* atNamedLeader(context, call, { check, timeoutMs: ORDER_MS })
    if (fleetNamed(agreement.mesh.state, name)?.isOfHosts && order !== 'hold' && order !== 'resume')
      refuse({ code: 'USAGE', why: `${name} is a fleet of hosts, which a site can only hold and resume` })
    const now = (): SiteFleet => fleetAt(agreement.site.state, name)
    // `hold` is allowed even before the fleet's first rollout has reached the site.
    const before = order === 'hold' && fleetNamed(agreement.mesh.state, name) ? now() : find(context, name)
    yield* carryOut(context, call.params)
    const { version } = now()
    yield* poll(REPORT_MS, () => version === before.version || now().version > version)
    return show(context, now())
  },
} satisfies Handlers

function* carryOut(context: Context, { dryRun, name, order }: Params<'fleet.order'>): Routine {
  const { agreement, config, ports } = context
  for (let entries = 0; ; entries++) {
    const fleet = fleetAt(agreement.site.state, name)
    const newId = `${config.identity.site}-${newUlid(context.observation.time().nowMs, ports.dice)}`
    const next: Order = ORDERS[order]
    const entry = must(next(agreement.site.state, fleet, newId, entries === 0))
    if (entry === undefined && order === 'adopt' && placedIn(agreement.site.state, fleet).length === 0)
      refuse({ code: 'NOT_FOUND', what: 'vm', name })
    if (entry === undefined || dryRun) return
    if (entries === ENTRIES_MAX) refuse({ code: 'BUSY', vm: fleet.name, by: 'its update' })
    const outcome = yield* attempt(commitEntry(context, fleet, entry))
    if (!outcome.ok && outcome.failure.code !== 'STALE') refuse(outcome.failure)
  }
}

function find({ agreement, config }: Context, name: string): SiteFleet {
  const fleet = fleetAt(agreement.site.state, name)
  return fleet.version > 0
    ? fleet
    : refuse({ code: 'NOT_FOUND', what: 'fleet', name: `${name} at site ${config.identity.siteName}` })
}

function show({ agreement, config }: Context, fleet: SiteFleet): FleetSite {
  const { state: site } = agreement.site
  const { failed: last, report } = fleet.head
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
      const view = { id, name, revision: has.revision, phase, wanted }
      if (wanted === '' && phase !== 'creating' && phase !== 'released') return { ...view, phase: 'deleted' }
      if (renewal) return { ...view, phase: 'restarting' }
      return isSpare && phase !== 'released' ? { ...view, phase: 'spare' } : view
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
