/**
 * Holds an operator at another machine to its rights, at the peer to which it is connected. Other peers trust that one.
 *
 *   role ─▶ checks of the operation's rule ─▶ handler ─▶ the part of the answer that is in its scope
 *
 * Invariant: an operation without a rule is for admins of the whole mesh.
 */
import { JOBS_KEPT } from '../../../protocols/limits.ts'
import type { Done } from '../../../protocols/outcome.ts'
import { type Routine, routineOf, waitFor } from '../../base/routine.ts'
import type { Method } from '../../rpc/operations.ts'
import { closedToViewers } from '../../rpc/roles.ts'
import { covers, type Rights } from '../../state/rights.ts'
import { deny } from './request.ts'
import { RULES } from './table.ts'
import type { Context } from '../../features/context.ts'

export type Asking = {
  readonly method: Method
  readonly params: unknown
  readonly done: Done<unknown>
  /** Has the handler answer. */
  readonly send: (params: unknown, done: Done<unknown>) => void
}

/** New rights are a new object, and start without jobs. */
const jobsStarted = new WeakMap<Rights, Set<string>>()

export function askWith(context: Context, rights: Rights, asking: Asking): void {
  context.bugs.runner(asking.method).run(answerWithin(context, rights, asking), asking.done)
}

function* answerWithin(context: Context, rights: Rights, { method, params, send }: Asking): Routine<unknown> {
  const started = jobsStarted.get(rights) ?? new Set()
  jobsStarted.set(rights, started)
  const request = { context, rights, method, params: { ...(params as object) } as never, started }
  const rule = RULES.find(({ methods }) => methods.includes(method))
  const closed = rights.role === 'viewer' ? closedToViewers(method) : undefined
  if (closed !== undefined) deny(request, closed)
  if (rights.role !== 'admin' && (rule === undefined || rule.isForAdmins)) deny(request, 'it is for admins')
  if (covers(rights, {})) return yield* waitFor((done) => send(params, done))
  const { checks, shows } = rule ?? deny(request, 'it concerns the whole mesh')
  for (const check of checks) yield* routineOf(check, request)
  const answer = yield* waitFor((done) => send(request.params, done))
  const { job } = { ...(answer as object) } as { job?: unknown }
  if (typeof job === 'string') started.add(job)
  if (started.size > JOBS_KEPT) started.delete([...started][0] ?? '')
  return shows === undefined ? answer : shows(request, answer as never)
}
