/**
 * Plans on a peer: stores a new one in a site's log, and carries out those of its own site while it leads.
 *
 * A plan belongs to the site of its VMs, which finishes it also when it is cut off. One with VMs of several sites belongs to the site
 * where it was typed.
 */
import { parseJson } from '../../../../protocols/ask/answers.ts'
import { namesSigners } from '../../../state/signers.ts'
import type { Timer } from '../../../../protocols/clock.ts'
import { type Failure, failureOf } from '../../../../protocols/errors.ts'
import { PLANS } from '../../../../protocols/features.ts'
import { newUlid, type PeerId } from '../../../../protocols/ids.ts'
import { PROPOSE_MS, REQUEST_MS } from '../../../../protocols/limits.ts'
import { type Done, failed, ok } from '../../../../protocols/outcome.ts'
import { SingleFlight } from '../../../base/single-flight.ts'
import { Tasks } from '../../../base/tasks.ts'
import { isExpired, recordEnd } from '../../../toolkit/jobs/jobs.ts'
import { draftMoves, type Moves } from './move-steps.ts'
import { PlanRunner } from './plan-runner.ts'
import { planView } from './plan-view.ts'
import type { Asker } from './step-kind.ts'
import type { JobView } from '../../../rpc/views.ts'
import { siteNamed } from '../../../state/mesh.ts'
import { isOver, type Plan, type PlanDraft, planDraft } from '../../../state/plans.ts'
import { generationOf } from '../../../state/recovery.ts'
import { type SiteCommand, siteCommand } from '../../../state/site-machine.ts'
import { reportStart, whyDropped, withDestinations } from '../planned-steps.ts'
import { refusesEntry } from '../../../toolkit/closed-guests.ts'
import type { Context, HandlersCb } from '../../../toolkit/context.ts'
import { canAsk, connectedOf, findTarget, nameOfPeer, uniqueNameOf } from '../../../toolkit/lookup.ts'
import { caughtUp, withCurrent } from '../../../toolkit/old/logs.ts'
import { isResting } from '../../../state/sleep.ts'
import { suspending } from '../../../toolkit/old/bridge.ts'

/** Between two looks at the jobs of a plan. */
const LOOK_MS = 250
/** As long as a move waits for its link. */
const AWAY_MS = 30 * 60_000

/** The command then carries the plan out itself. */
const NOT_KEPT = failed({ code: 'UNSUPPORTED', what: 'a plan of this size, or with an older peer,' })

export class PlanLeader {
  readonly #context: Context
  readonly #tasks: Tasks
  readonly #runner: PlanRunner
  readonly #cancels = new SingleFlight()
  #timer: Timer | undefined

  constructor(context: Context) {
    const { clock } = context.ports
    this.#context = context
    this.#tasks = new Tasks(clock)
    this.#runner = new PlanRunner({
      nowMs: () => clock.nowMs(),
      newId: () => newUlid(clock.wallMs(), context.ports.dice),
      rpcFor: ({ isForeign }) => (isForeign ? passingOn(context) : context.rpc),
      commit: (change, done) => {
        const command = { kind: 'plan-step', ...change, atMs: wallMs(context) } as const
        if (!this.#tasks.isStopped)
          commit(context, change.id, command, (outcome) => {
            if (outcome.ok && change.to.state === 'running') reportStart(context, change.id, change.step)
            done()
          })
      },
      whyDropped: (plan, at) => whyDropped(context, plan, at),
      timeoutMs: AWAY_MS,
    })
  }

  /** Agreed state, or the leader, has changed. */
  update(delayMs = 0): void {
    this.#timer?.cancel()
    if (this.#open().length === 0) return this.#runner.advance([])
    this.#timer = this.#tasks.after(delayMs, () => {
      this.update(LOOK_MS)
      const open = this.#context.isReady() ? this.#open() : []
      for (const plan of open) this.#cancelIfObsolete(plan)
      this.#runner.advance(open.filter((plan) => plan.isCancelled || !this.#isObsolete(plan)))
    })
  }

  stop(): void {
    this.#tasks.stop()
  }

  #open(): Plan[] {
    const { role, state } = this.#context.agreement.site
    return role === 'leader'
      ? Object.values(state.plans ?? {}).filter(({ endedMs }) => endedMs === undefined)
      : []
  }

  /** A recovered log may have lost that steps were done. `peer drain --undo` ends a drain, and so does a sleep that is undone. */
  #isObsolete({ drains, generation }: Plan): boolean {
    const { mesh, site } = this.#context.agreement
    return (
      generation !== generationOf(site.state) ||
      (drains !== undefined && !mesh.state.peers[drains]?.draining && !isResting(site.state, drains))
    )
  }

  #cancelIfObsolete(plan: Plan): void {
    const context = this.#context
    if (plan.isCancelled || !this.#isObsolete(plan)) return
    this.#cancels.run(plan.id, (done) => {
      if (plan.generation !== generationOf(context.agreement.site.state))
        return cancelPlan(context, plan.id, done)
      // This peer's copy of the mesh's log may not have the drain yet.
      caughtUp(context, 'mesh', (read) =>
        read.ok && this.#isObsolete(plan) ? cancelPlan(context, plan.id, done) : done(),
      )
    })
  }
}

export function startMovesCb(context: Context, moves: Moves, done: Done<{ job: string }>): void {
  const { agreement, config, ports, rpc } = context
  const id = newUlid(ports.clock.wallMs(), ports.dice)
  draftMoves(rpc, moves, id, (plan, [name = config.identity.siteName, ...others]) => {
    const site = siteNamed(agreement.mesh.state, name)?.id ?? config.identity.site
    if (crossesBorder(context, [name, ...others], moves.to)) return done(NOT_KEPT)
    if (!isReachable(context, moves.to, site)) for (const step of plan.steps) step.waits = false
    if (others.length > 0) return agreement.mesh.level < PLANS ? done(NOT_KEPT) : store(context, plan, done)
    if (site === config.identity.site) return store(context, plan, done)
    const [peer] = connectedOf(context, site)
    if (peer === undefined || !fits(context, plan)) return done(NOT_KEPT)
    const timeoutMs = 2 * REQUEST_MS + PROPOSE_MS
    rpc.call(peer, 'plan.store', { plan: JSON.stringify(plan) }, mayHaveStarted(plan, done), { timeoutMs })
  })
}

export const JOB_PLANS = {
  /** For a peer of another site. */
  'plan.store'(context, { params, done }) {
    store(context, { ...planDraft(parseJson(params.plan, 'plan'), 'plan'), isForeign: true }, done)
  },

  'vm.move-batch': (context, { params, done }) => startMovesCb(context, params, done),
} satisfies HandlersCb

export const cancelPlan = (context: Context, id: string, done: Done<unknown>): void =>
  commit(context, id, { kind: 'plan-cancel', id, atMs: wallMs(context) }, done)

/** The plans of this peer's site, as its copy of the log has them. */
export function showPlans(context: Context): JobView[] {
  const { agreement, config, ports } = context
  const { leader, state } = agreement.site
  const isAway = (peer: PeerId): boolean => !canAsk(context, peer)
  return Object.values(state.plans ?? {})
    .map((plan): JobView => {
      const open = plan.steps.filter((step) => !isOver(step))
      const peers = open.flatMap(({ peer, subject }) => peer ?? state.vms[subject]?.host ?? [])
      const awaited = peers.every(isAway) ? peers[0] : undefined
      const site = config.identity.siteName
      const view = planView(plan, leader === '' || open.length === 0 ? '' : nameOfPeer(context, leader))
      if (open.length > 0 && leader === '') return { ...view, site, waitsFor: site }
      return { ...view, site, waitsFor: awaited ? uniqueNameOf(context, awaited) : '' }
    })
    .filter((view) => !isExpired(view, ports.clock.wallMs()))
}

export function store(context: Context, plan: PlanDraft, done: Done<{ job: string }>): void {
  // The same drain may have been typed at another peer a moment ago.
  withCurrent(context, plan.drains === undefined ? [] : ['site'], () =>
    withDestinations(context, plan, (placed) =>
      storeOnce(context, fits(context, placed) ? placed : plan, done),
    ),
  )
}

function storeOnce(context: Context, plan: PlanDraft, done: Done<{ job: string }>): void {
  const { site } = context.agreement
  if (site.level < PLANS || !fits(context, plan)) return done(NOT_KEPT)
  const same = Object.values(site.state.plans ?? {}).find(
    ({ drains, endedMs }) => drains !== undefined && drains === plan.drains && endedMs === undefined,
  )
  // The command was typed again, as after a closed terminal.
  if (same?.terms === plan.terms && !same.isCancelled) return done(ok({ job: same.id }))
  if (same !== undefined) return done(failed({ code: 'BUSY', vm: plan.subject, by: `drain ${same.id}` }))
  commit(context, plan.id, { kind: 'plan-start', plan, atMs: wallMs(context) }, (outcome) =>
    mayHaveStarted(plan, done)(outcome.ok ? ok({ job: plan.id }) : outcome),
  )
}

/** `done` once this peer's copy has the entry. The peer whose entry ends a plan reports that. */
function commit(context: Context, id: string, command: SiteCommand, done: Done<unknown>): void {
  const { agreement, ports } = context
  const ended = (): JobView | undefined =>
    showPlans(context).find((job) => job.id === id && job.endedAt !== null)
  const hadEnded = ended() !== undefined
  agreement.proposeSite(command, (outcome) => {
    if (!outcome.ok) return done(outcome)
    withCurrent(context, agreement.site.role === 'leader' ? [] : ['site'], () => {
      const isOwn = 'atMs' in command && agreement.site.state.plans?.[id]?.endedMs === command.atMs
      const view = !hadEnded && isOwn ? ended() : undefined
      if (view !== undefined) recordEnd(ports.events, view)
      done(outcome)
    })
  })
}

/** Where the answer was lost, the failure names the job. */
const mayHaveStarted =
  ({ id }: PlanDraft, done: Done<{ job: string }>): Done<{ job: string }> =>
  (outcome) => {
    const failure: Failure | undefined = outcome.ok ? undefined : outcome.failure
    const check = `godwit job show ${id}`
    if (failure?.code === 'PEER_UNREACHABLE') return done(failed({ ...failure, effect: 'unknown', check }))
    done(
      failure?.code === 'TIMEOUT' ? failed({ ...failure, next: `${check}: it may have started` }) : outcome,
    )
  }

function fits(context: Context, plan: PlanDraft): boolean {
  try {
    siteCommand.decode(siteCommand.encode({ kind: 'plan-start', plan, atMs: wallMs(context) }))
    return true
  } catch (error) {
    if (failureOf(error).code === 'INTERNAL') throw error
    return false
  }
}

/** Requests of a plan from another site reach every host as passed on, also this one. */
const passingOn = (context: Context): Asker => ({
  callLocal: (method, params, done) => context.rpc.callLocal(method, params, done),
  call(peer, method, params, done, options) {
    const request = { from: peer, isPassedOn: true, method, params }
    const refusal = peer === context.config.identity.peer ? refusesEntry(context, request) : undefined
    if (refusal === undefined) context.rpc.call(peer, method, params, done, { ...options, hops: 1 })
    else done(failed(refusal))
  },
})

/** Whether a step enters a site that names signers. Only the command can sign it. `from`: the names of the sites of the VMs. */
function crossesBorder(context: Context, from: readonly string[], to: string): boolean {
  const { state } = context.agreement.mesh
  const target = findTarget(context, to)
  return from.some((name) => {
    const home = siteNamed(state, name)?.id ?? ''
    const there = to !== 'auto' && target.ok ? target.value.site : home
    return (
      (home !== context.config.identity.site && namesSigners(state, home)) ||
      (there !== home && namesSigners(state, there))
    )
  })
}

/** `to`: a peer, a site, or auto for `home`. */
function isReachable(context: Context, to: string, home: string): boolean {
  const target = findTarget(context, to)
  const site = to === 'auto' ? home : target.ok && target.value.site
  return site === context.config.identity.site || (site !== false && connectedOf(context, site).length > 0)
}

const wallMs = ({ ports }: Context): number => Math.floor(ports.clock.wallMs())

export const startMoves = suspending(startMovesCb)
