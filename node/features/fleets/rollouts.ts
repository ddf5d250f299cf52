/** `fleet list`, `status` and `history`; an operator's steps of a rollout; and what a command needs to plan the next revision. */
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import { orAfter, until } from '../../base/tasks.ts'
import { resultOf, RESULTS } from '../../state/fleet-judge.ts'
import { answering } from '../../rpc/call.ts'
import type { Answer, CallOfCb } from '../../rpc/operations.ts'
import { candidateOf, fleetNamed, fleetsOf, newestNumber, stableOf } from '../../state/mesh-fleets.ts'
import { generationOf } from '../../state/recovery.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { refuse } from '../../toolkit/old/forwarding.ts'
import { caughtUp, withCurrent } from '../../toolkit/old/logs.ts'
import { takeStep } from './rollout-leader.ts'
import { findFleet, heardOf, leadingOf, survey } from './survey.ts'
import { showFleet, showFleets, showRevision } from './views.ts'
import { deleteFleet } from './deletion.ts'

/** A list waits this long for tables of sites that this peer has to fetch, and for the mesh's leader. */
const LIST_MS = 2_000
/** After a recovery of the mesh's log. A site that is away may run lost revisions, and no number may mean two. */
const NUMBERS_SKIPPED = 100

export const ROLLOUT_HANDLERS = {
  'fleet.list': (context, { done }) =>
    withTables(context, () => done(ok(showFleets(context).map(withoutSites)))),

  'fleet.sites': (context, { done }) =>
    withTables(context, () => done(ok(showFleets(context).flatMap(({ sites }) => sites)))),

  'fleet.status'(context, { params, done }) {
    const show = (): void =>
      withTables(context, () =>
        answering(done, () => done(ok(showFleet(context, findFleet(context, params.name))))),
      )
    withCurrent(context, ['mesh'], orAfter(context.ports.clock, LIST_MS, show, show))
  },

  'fleet.history': (context, { params, done }) =>
    done(ok(findFleet(context, params.name).revisions.map((each) => showRevision(context, each)))),

  'fleet.base': (context, { params, done }) =>
    caughtUp(context, 'mesh', (read) => done(read.ok ? ok(baseOf(context, params.name)) : read)),

  'fleet.revision'(context, { params: { name, number }, done }) {
    const listed = findFleet(context, name).revisions.find((each) => each.number === number)
    if (listed === undefined)
      return done(
        failed({
          code: 'NOT_FOUND',
          what: 'revision',
          name: `${number}`,
          check: `godwit fleet history ${name}`,
        }),
      )
    context.revisions.bytes(listed, (read) =>
      done(read.ok ? ok({ text: Buffer.from(read.value).toString() }) : read),
    )
  },

  'fleet.steer': (context, call) => whenCurrent(context, call.done, () => steer(context, call)),

  'fleet.delete': (context, call) => whenCurrent(context, call.done, () => deleteFleet(context, call)),
} satisfies HandlersCb

const whenCurrent = (context: Context, done: Done<never>, run: () => void): void =>
  caughtUp(context, 'mesh', (read) =>
    read.ok ? withTables(context, () => answering(done, run)) : done(read),
  )

function withoutSites(status: Answer<'fleet.status'>): Answer<'fleet.steer'> {
  const { sites: _, ...fleet } = status
  return fleet
}

function withTables({ agreement, ports, revisions }: Context, run: () => void): void {
  const areHere = (): boolean =>
    fleetsOf(agreement.mesh.state)
      .flatMap((fleet) => leadingOf(fleet) ?? [])
      .map((each) => revisions.peek(each))
      .every(Boolean)
  until(ports.clock, LIST_MS, areHere, run)
}

function steer(context: Context, { params: { dryRun, name, step }, done }: CallOfCb<'fleet.steer'>): void {
  const fleet = findFleet(context, name)
  const { number } = candidateOf(fleet) ?? refuse({ code: 'NO_ROLLOUT', fleet: name })
  const show = (): void =>
    done(ok(withoutSites(showFleet(context, fleetNamed(context.agreement.mesh.state, name) ?? fleet))))
  if (dryRun) return show()
  const silent = survey(context, fleet).sites.filter((site) => resultOf(site, number) === 'silent').length
  takeStep(context, fleet, { step, silent }, (outcome) =>
    outcome.ok ? withCurrent(context, ['mesh'], show) : done(outcome),
  )
}

function baseOf(context: Context, name: string): Answer<'fleet.base'> {
  const { state } = context.agreement.mesh
  const [fleet, heard] = [fleetNamed(state, name), [...heardOf(context, name)]]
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
