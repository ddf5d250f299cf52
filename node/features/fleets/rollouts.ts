/**
 * Handles `fleet list`, `fleet status` and `fleet history`, an operator's steps of a rollout, and the queries with
 * which a command plans the next revision.
 */
import { refuse } from '../../../protocols/outcome.ts'
import { poll, type Routine, within } from '../../base/routine.ts'
import type { Answer } from '../../rpc/operations.ts'
import { resultOf, RESULTS } from '../../state/fleets/fleet-judge.ts'
import { candidateOf, fleetNamed, fleetsOf, newestNumber, stableOf } from '../../state/fleets/mesh-fleets.ts'
import { generationOf } from '../../state/recovery.ts'
import { catchUp, tryToCatchUp } from '../../toolkit/logs.ts'
import { deleteFleet } from './deletion.ts'
import { FLEET_ROLLBACK } from './rollback.ts'
import { revisionsOf } from './revisions.ts'
import { takeStep } from './rollout-leader.ts'
import { findFleet, heardOf, leadingOf, survey } from './survey.ts'
import { showFleet, showFleets, showRevision } from './views.ts'
import type { Context, Handlers } from './context.ts'

/**
 * A listing of fleets waits this long for the fleets' tables of sites that this peer has to fetch, and for the mesh's
 * leader.
 */
const LIST_MS = 2_000
/**
 * The revision numbers that are skipped after a recovery of the mesh's log. An unreachable site may run revisions that
 * the log has lost, and no number may be used twice.
 */
const NUMBERS_SKIPPED = 100

export const ROLLOUT_HANDLERS = {
  ...FLEET_ROLLBACK,

  *'fleet.list'(context) {
    yield* fetchSiteTables(context)
    return showFleets(context).map(withoutSites)
  },

  *'fleet.sites'(context) {
    yield* fetchSiteTables(context)
    return showFleets(context).flatMap(({ sites }) => sites)
  },

  *'fleet.status'(context, { params }) {
    yield* within(LIST_MS, tryToCatchUp(context, 'mesh'))
    yield* fetchSiteTables(context)
    return showFleet(context, findFleet(context, params.name))
  },

  'fleet.history': (context, { params }) =>
    findFleet(context, params.name).revisions.map((each) => showRevision(context, each)),

  *'fleet.base'(context, { params }) {
    yield* catchUp(context, 'mesh')
    return baseOf(context, params.name)
  },

  *'fleet.revision'(context, { params: { name, number } }) {
    const listed = findFleet(context, name).revisions.find((each) => each.number === number)
    if (listed === undefined)
      refuse({
        code: 'NOT_FOUND',
        what: 'revision',
        name: `${number}`,
        check: `godwit fleet history ${name}`,
      })
    return { text: Buffer.from(yield* revisionsOf(context).bytes(listed)).toString() }
  },

  *'fleet.steer'(context, { params: { dryRun, name, step } }) {
    yield* catchUp(context, 'mesh')
    yield* fetchSiteTables(context)
    const fleet = findFleet(context, name)
    const { number } = candidateOf(fleet) ?? refuse({ code: 'NO_ROLLOUT', fleet: name })
    const silent = survey(context, fleet).sites.filter((site) => resultOf(site, number) === 'silent').length
    yield* takeStep(context, fleet, { step, silent }, dryRun)
    yield* tryToCatchUp(context, 'mesh')
    return withoutSites(showFleet(context, fleetNamed(context.agreement.mesh.state, name) ?? fleet))
  },

  *'fleet.delete'(context, { params }) {
    yield* catchUp(context, 'mesh')
    yield* fetchSiteTables(context)
    return yield* deleteFleet(context, params)
  },
} satisfies Handlers

function withoutSites(status: Answer<'fleet.status'>): Answer<'fleet.steer'> {
  const { sites: _, ...fleet } = status
  return fleet
}

function* fetchSiteTables(context: Context): Routine {
  const areHere = (): boolean =>
    fleetsOf(context.agreement.mesh.state)
      .flatMap((fleet) => leadingOf(fleet) ?? [])
      .map((each) => revisionsOf(context).peek(each))
      .every(Boolean)
  yield* poll(LIST_MS, areHere)
}

function baseOf(context: Context, name: string): Answer<'fleet.base'> {
  const { state } = context.agreement.mesh
  const fleet = fleetNamed(state, name)
  const heard = [...heardOf(context, name)]
  const newest = newestNumber(fleet)
  const highest = Math.max(
    newest,
    ...heard.flatMap(([, { report }]) => (report ? [report.revision, report.target] : [])),
  )
  const mayLack =
    (fleet?.generation ?? 0) !== generationOf(state) &&
    Object.keys(state.sites).some((site) => context.observation.digest(site)?.stale !== false)
  return {
    mesh: state.mesh,
    newest,
    stable: (fleet && stableOf(fleet)?.number) ?? 0,
    candidate: (fleet && candidateOf(fleet)?.number) ?? 0,
    next: highest + 1 + (mayLack ? NUMBERS_SKIPPED : 0),
    available: heard.flatMap(([site, { contact, report }]) =>
      contact === 'reachable' && (!report || RESULTS[report.state] !== 'unavailable') ? site : [],
    ),
    ahead: heard.flatMap(([site, { report }]) => ((report?.revision ?? 0) > newest ? site : [])),
  }
}
