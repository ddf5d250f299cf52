/**
 * Holds an operator at another machine to its rights, at the peer to which it is connected. Other peers trust that one.
 *
 *   role ─▶ checks of the operation's rule ─▶ handler ─▶ the part of the answer that is in its scope
 *
 * Invariant: an operation without a rule is for admins of the whole mesh.
 */
import { JOBS_KEPT } from '../../../protocols/limits.ts'
import { type Done, must, ok } from '../../../protocols/outcome.ts'
import { answering, type CallCb } from '../../rpc/call.ts'
import type { Method } from '../../rpc/operations.ts'
import { closedToViewers } from '../../rpc/roles.ts'
import { covers, type Rights } from '../../state/rights.ts'
import type { Context } from '../../toolkit/context.ts'
import { deny, inTurn, type Request } from './request.ts'
import { RULES } from './table.ts'

export type Asking = Pick<CallCb<unknown>, 'done' | 'params'> & {
  readonly method: Method
  /** Has the handler answer. */
  readonly send: (params: unknown, done: Done<unknown>) => void
}

/** New rights are a new object, and start without jobs. */
const jobsStarted = new WeakMap<Rights, Set<string>>()

export function askWith(context: Context, rights: Rights, { done, method, params, send }: Asking): void {
  const started = jobsStarted.get(rights) ?? new Set()
  jobsStarted.set(rights, started)
  const after: Request['after'] = (run) => (outcome) => answering(done, () => run(must(outcome)))
  const request = { context, rights, method, params: { ...(params as object) } as never, started, after }
  answering(done, () => {
    const rule = RULES.find(({ methods }) => methods.includes(method))
    const closed = rights.role === 'viewer' ? closedToViewers(method) : undefined
    if (closed !== undefined) deny(request, closed)
    if (rights.role !== 'admin' && (rule === undefined || rule.isForAdmins)) deny(request, 'it is for admins')
    if (covers(rights, {})) return send(params, done)
    const { checks, shows } = rule ?? deny(request, 'it concerns the whole mesh')
    const answer = (value: unknown): void => {
      const { job } = { ...(value as object) } as { job?: unknown }
      if (typeof job === 'string') started.add(job)
      if (started.size > JOBS_KEPT) started.delete([...started][0] ?? '')
      done(ok(shows === undefined ? value : shows(request, value as never)))
    }
    inTurn(request, checks, () => send(request.params, after(answer)))
  })
}
