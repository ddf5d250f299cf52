/**
 * Checks a request against its sender's rights, by the request's rule in table.ts. A remote operator is checked by the
 * peer to which it is connected. A peer of a limited site is checked by each peer that it asks.
 *
 *   a relation ─▶ or else: role ─▶ checks ─▶ signature ─▶ handler ─▶ the part of the answer that is in its scope
 *
 * Invariant: a request without a rule is for admins of the whole mesh.
 */
import type { Failure } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { JOBS_KEPT } from '../../../protocols/limits.ts'
import { type Done, must, refuse, refuseIf } from '../../../protocols/outcome.ts'
import { attempt, type Routine, routineOf, waitFor } from '../../base/routine.ts'
import { isMethod, type Method, type RequestName } from '../../rpc/operations.ts'
import { isNoted } from '../../rpc/request-permissions.ts'
import { closedToViewers } from '../../rpc/roles.ts'
import { covers, type Rights } from '../../state/access/rights.ts'
import { isTrusted, rightsOfSite } from '../../state/access/site-rights.ts'
import type { Border } from '../signers/border.ts'
import { type Demand, sameRequest } from '../signers/requests.ts'
import { deny } from './request.ts'
import { needsAdmin, ruleOf } from './table.ts'
import type { Context } from '../../features/context.ts'
import { whyNotAsChecked } from '../exact-names.ts'

export type Asking = {
  readonly method: Method
  readonly params: unknown
  readonly done: Done<unknown>
  /** Passes the request to its handler. */
  readonly send: (params: unknown, done: Done<unknown>) => void
}

/** An authorised request. `params` go to the handler, and `shown` filters the answer to what the sender may see. */
export type Admitted = { readonly params: unknown; readonly shown: (answer: unknown) => unknown }

/**
 * The ids of the jobs that were started under each `Rights` object. Changed rights are a new object, and so start with
 * no jobs.
 */
const jobsStarted = new WeakMap<Rights, Set<string>>()

export function askWith(context: Context, rights: Rights, { done, method, params, send }: Asking): void {
  function* answer(): Routine<unknown> {
    const admitted = yield* admit(context, rights, method, params)
    refuseIf(whyNotAsChecked(context, { method, params }, admitted.params, rights.site))
    return admitted.shown(yield* waitFor((answered) => send(admitted.params, answered)))
  }
  context.bugs.runner(method).run(answer(), done)
}

/**
 * Authorises a request from a peer of another site. It is used if that site has limited rights, or if this host
 * requires signed commands from other sites.
 */
export function* admitPeer(
  context: Context,
  border: Pick<Border, 'isClosed' | 'refusesUnsigned'>,
  from: PeerId,
  method: RequestName,
  params: unknown,
): Routine<Admitted> {
  const { state } = context.agreement.mesh
  const site = state.sites[state.peers[from]?.site ?? '']
  const isFree = ruleOf(method)?.free?.(context, params as never, from) === true
  const here = context.config.identity.siteName
  const rights = site && rightsOfSite(site).filter((each) => [undefined, here, site.name].includes(each.site))
  let admitted: Admitted = { params, shown: (answer) => (noteJob(rights?.at(-1), answer), answer) }
  if (!isFree && !isTrusted(state, from)) {
    const limited = (): Failure => ({
      code: 'SITE_LIMITED',
      what: method,
      site: site?.name ?? from,
      at: here,
      role: isForViewers(method) ? 'viewer' : 'operator',
    })
    admitted = (yield* firstAdmitted(context, rights ?? [], { from, method, params })) ?? refuse(limited())
  }
  const demand = border.isClosed && !isFree ? demandOf(context, from, method, params) : undefined
  refuseIf(demand && border.refusesUnsigned(from, method, demand))
  return admitted
}

/** Returns the signature that a host with signers requires for a request from another site. */
export function demandOf(context: Context, from: PeerId, method: RequestName, params: unknown): Demand {
  const { signed } = ruleOf(method) ?? {}
  if (signed !== undefined) return signed(context, params as never, from)
  if (!isMethod(method)) return 'inside'
  return isForViewers(method) ? undefined : sameRequest(context, method, params as object)
}

const isForViewers = (method: RequestName): boolean =>
  isMethod(method) ? closedToViewers(method) === undefined : !isNoted(method)

function* firstAdmitted(
  context: Context,
  all: readonly Rights[],
  { from, method, params }: { readonly from: PeerId; readonly method: RequestName; readonly params: unknown },
): Routine<Admitted | undefined> {
  for (const rights of all) {
    const outcome = yield* attempt(admit(context, rights, method, params, from))
    if (outcome.ok || outcome.failure.code !== 'NOT_ALLOWED') return must(outcome)
  }
  return undefined
}

function* admit(
  context: Context,
  rights: Rights,
  method: RequestName,
  params: unknown,
  from?: PeerId,
): Routine<Admitted> {
  const started = jobsStarted.get(rights) ?? new Set()
  const request = { context, rights, method, params: { ...(params as object) } as never, started, from }
  const rule = ruleOf(method)
  if (rights.role === 'viewer' && !isForViewers(method))
    deny(request, (isMethod(method) && closedToViewers(method)) || 'it is for operators')
  if (rights.role !== 'admin' && needsAdmin(method)) deny(request, 'it is for admins')
  if (covers(rights, {})) return { params, shown: (answer) => answer }
  const { checks, shows } = rule ?? deny(request, 'it concerns the whole mesh')
  for (const check of checks) yield* routineOf(check, request)
  return {
    params: request.params,
    shown(answer) {
      noteJob(rights, answer)
      return shows === undefined ? answer : shows(request, answer as never)
    },
  }
}

function noteJob(rights: Rights | undefined, answer: unknown): void {
  const { job } = { ...(answer as object) } as { job?: unknown }
  if (rights === undefined || typeof job !== 'string') return
  const started = (jobsStarted.get(rights) ?? new Set()).add(job)
  jobsStarted.set(rights, started)
  if (started.size > JOBS_KEPT) started.delete([...started][0] ?? '')
}
