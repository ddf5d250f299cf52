/**
 * The functions that the port for remote operators needs from its peer: logging operators in, and checking their
 * requests against their rights.
 */
import { type Failure, failureOf } from '../../protocols/errors.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { type Done, failed } from '../../protocols/outcome.ts'
import { admitOperator, type Login, type Welcome } from '../features/mesh/operators.ts'
import type { MeshState } from '../state/mesh.ts'
import { ALL_RIGHTS, describeRights } from '../state/access/rights.ts'
import type { Asking } from './scopes/gate.ts'
import type { Context } from '../features/context.ts'

export type Operators = {
  /** Whether the mesh has an operator, or this peer made a token for one that is still valid. */
  isWanted(): boolean
  /** Returns the operator's name, or undefined if the operator is unknown, removed or expired. */
  nameOf(id: PeerId): string | undefined
  /** Describes the operator's rights as text. */
  rightsOf?(id: PeerId): string
  login(id: PeerId, login: Login, done: Done<Welcome>): void
  /** Answers a request as far as the operator's rights allow. */
  ask(id: PeerId, asking: Asking): void
  /**
   * Returns a failure if the request would access a guest that is closed to other sites
   * (node/toolkit/closed-guests.ts).
   */
  refusesEntry?(id: PeerId, method: string, params: unknown): Failure | undefined
}

/** The requests that grant rights. The peer adds the requesting operator to their parameters as `sponsor`. */
const SPONSORED: ReadonlySet<string> = new Set([
  'token.create',
  'token.create-operator',
  'token.create-spare',
  'token.create-viewer',
  'operator.set',
  'recovery-key.set',
])

export function operatorsOf(context: Context): Operators {
  const { agreement, bugs, config, observation } = context
  const state = (): MeshState => agreement.mesh.state
  const { peer: self } = config.identity
  const operatorOf = (id: PeerId) => {
    const known = state().operators?.[id]
    return known?.endsMs && known.endsMs < observation.time().nowMs ? undefined : known
  }
  return {
    isWanted: () =>
      Object.keys(state().operators ?? {}).length > 0 ||
      Object.values(state().tokens).some(
        ({ expiresMs, issuer, operator }) =>
          operator === true && issuer === self && expiresMs > observation.time().nowMs,
      ),
    nameOf: (id) => operatorOf(id)?.name,
    rightsOf: (id) => describeRights(state().operators?.[id]?.rights ?? ALL_RIGHTS),
    ask(id, asking) {
      const { done, method, send } = asking
      const params = SPONSORED.has(method) ? { ...(asking.params as object), sponsor: id } : asking.params
      const known = operatorOf(id)
      if (known === undefined) return done(failed({ code: 'OPERATOR_UNKNOWN' }))
      const { rights } = known
      if (rights === undefined) return send(params, done)
      import('./scopes/gate.ts')
        .then(({ askWith }) => askWith(context, rights, { ...asking, params }))
        .catch((error: unknown) => done(failed(failureOf(error))))
    },
    login: (id, login, done) => bugs.runner('a login').run(admitOperator(context, id, login), done),
  }
}
