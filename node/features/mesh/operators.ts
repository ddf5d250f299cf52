/**
 * Manages remote operators, who work from machines that run no peer: creates their tokens, admits them, and lists them.
 * Admissions are replicated in the mesh's group, so an admitted operator may use every peer.
 */
import { SAFE_DEFAULTS } from '../../../protocols/features.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { encodeToken } from '../../../protocols/join/token.ts'
import { must, refuse } from '../../../protocols/outcome.ts'
import { OPERATOR_PORT_ABOVE } from '../../base/config/config-keys.ts'
import type { Routine } from '../../base/routine.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import type { OperatorView } from '../../rpc/operations/operators.ts'
import { basedOn } from '../../state/basis.ts'
import { hasEnded, siteNamed } from '../../state/mesh.ts'
import { tokensMadeBy } from '../../state/access/operator-tokens.ts'
import { projectNamed } from '../../state/access/projects.ts'
import { ALL_RIGHTS, describeRights, type Scope, withRights } from '../../state/access/rights.ts'
import { changeMesh, proposeMesh, retryOutdated, tryToCatchUp } from '../../toolkit/logs.ts'
import { findInMesh, namingPeers } from '../../toolkit/lookup.ts'
import { admissionMs } from './join-listener.ts'
import { agreedAge } from './show.ts'
import { expiryText, newToken, tokenCleanupMs } from './viewer-tokens.ts'
import type { Context, Handlers } from './context.ts'

/** The request with which an operator's machine redeems its token. `secret` is hex-encoded. */
export type Login = { readonly tokenId: string; readonly secret: string; readonly name: string }
/** A peer with the `host:port` addresses at which it listens for operators. */
export type OperatorEndpoint = Answer<'operator.places'>[number]
export type Welcome = { readonly mesh: string; readonly peers: readonly OperatorEndpoint[] }

export const OPERATORS = {
  *'token.create-operator'(context, { params }) {
    const { rights } = params
    const { config } = context
    const { mesh } = config.identity
    // The command line of release 0.3.0 sends no rights for `--role operator` without a scope.
    if (rights === undefined)
      refuse({
        code: 'USAGE',
        why: 'the token of an operator needs a role, and a scope in which that role holds',
        next: 'godwit token create --role ROLE, with --project, --site or --mesh',
      })
    if (config.operatorPort === 0)
      refuse({
        code: 'USAGE',
        why: 'operatorListen of this peer is off or has no fixed port: no operator can connect to it',
      })
    checkScope(context, rights)
    const { secret, ...made } = newToken(context, params)
    const { expiresMs, id, issuer } = made
    yield* proposeMesh(context, {
      kind: 'token-create',
      ...made,
      nowMs: tokenCleanupMs(context),
      siteName: '',
      makesRoom: true,
      operator: true,
      ...withRights(rights),
      ...endOf(context, params),
    })
    const addresses = placesOf(context).find((place) => place.id === issuer)?.addresses ?? []
    const token = encodeToken({ mesh, id, secret, issuer, addresses, expiresMs, site: undefined })
    return { token: token.replace(/^gw1\./, OPERATOR_PREFIX), id, expiresAt: expiryText(expiresMs) }
  },

  'operator.set': (context, { params }) => retryOutdated(() => setRights(context, params)),

  'operator.remove': (context, { params }) => removeOperator(context, params.name),

  'operator.list': showOperators,
  'operator.places': placesOf,
} satisfies Handlers

export function* admitOperator(context: Context, operator: PeerId, login: Login): Routine<Welcome> {
  const { config, ports } = context
  const { name, secret, tokenId } = login
  const secretHash = ports.secrets.hash(Buffer.from(secret, 'hex'))
  const nowMs = admissionMs(context, tokenId)
  yield* proposeMesh(context, { kind: 'operator-admit', tokenId, secretHash, nowMs, operator, name })
  return { mesh: config.identity.mesh, peers: placesOf(context) }
}

/** Removes an operator, and revokes the tokens that it has made and that are still valid. */
function* removeOperator(context: Context, name: string): Routine<Answer<'operator.remove'>> {
  const { mesh } = context.agreement
  const operator = yield* findOperator(context, name)
  const { nowMs } = context.observation.time()
  const { admitting, viewers } = tokensMadeBy(mesh.state, operator.id)
  const revokedTokens = [
    ...admitting.filter((token) => token.expiresMs >= nowMs).map((token) => token.id),
    ...viewers.filter((token) => !hasEnded(token, nowMs)).map((token) => token.name),
  ]
  // Below this level `operator-remove` leaves the tokens. They are revoked first, so that a failed command can be repeated.
  if (mesh.level < SAFE_DEFAULTS) {
    for (const { id } of admitting) yield* proposeMesh(context, { kind: 'token-revoke', id })
    for (const { id } of viewers) yield* proposeMesh(context, { kind: 'viewer-token-revoke', id })
  }
  yield* proposeMesh(context, { kind: 'operator-remove', operator: operator.id })
  return { ...operator, revokedTokens }
}

/** Changes an operator's rights. The role or the scope stays as it is if the request leaves it out. */
function* setRights(context: Context, asked: Params<'operator.set'>): Routine<OperatorView> {
  const { mesh } = context.agreement
  const { project, role, site, ...known } = yield* findOperator(context, asked.name)
  checkScope(context, asked.scope)
  const rights = {
    role: asked.role ?? role,
    ...(asked.scope ?? { ...(project && { project }), ...(site && { site }) }),
  }
  const end = asked.forMs === undefined ? {} : endOf(context, asked)
  const basis = basedOn(mesh, mesh.state.operators?.[known.id]?.rights)
  const command = {
    kind: 'operator-set',
    operator: known.id,
    ...withRights(rights),
    ...end,
    ...basis,
  } as const
  yield* changeMesh(context, command, asked.dryRun)
  if (!asked.dryRun) {
    context.ports.events.record('operator-set', { operator: known.name, rights: describeRights(rights) })
    yield* tryToCatchUp(context, 'mesh')
  }
  const { endsAt, ...kept } = known
  const ends = end.endsMs === undefined ? endsAt : expiryText(end.endsMs)
  return { ...kept, ...rights, ...(ends && { endsAt: ends }) }
}

/**
 * Returns the time at which new rights expire. An operator whose own rights expire cannot grant rights that last
 * longer.
 */
function endOf(
  { agreement: { mesh }, observation }: Context,
  { forMs, sponsor = '' }: Pick<Params<'operator.set'>, 'forMs' | 'sponsor'>,
): { endsMs?: number } {
  const ownMs = mesh.state.operators?.[sponsor]?.endsMs || Infinity
  const endsMs = Math.min(ownMs, forMs ? observation.time().nowMs + forMs : Infinity)
  if (endsMs < Infinity) return { endsMs }
  return forMs === undefined ? {} : { endsMs: 0 }
}

function* findOperator(context: Context, name: string): Routine<OperatorView> {
  // This peer first catches up with the mesh's log, because it may not have applied the operator's admission yet.
  yield* tryToCatchUp(context, 'mesh')
  return must(findInMesh('operator', name, showOperators(context)))
}

/**
 * Checks that the project and the site that a scope names exist.
 * @throws GodwitError NOT_FOUND
 */
function checkScope({ agreement: { mesh } }: Context, { project, site }: Scope = {}): void {
  if (project !== undefined && !projectNamed(mesh.state, project))
    refuse({ code: 'NOT_FOUND', what: 'project', name: project })
  if (site !== undefined && !siteNamed(mesh.state, site))
    refuse({ code: 'NOT_FOUND', what: 'site', name: site })
}

/** The prefix that distinguishes an operator's token from a token that admits a peer. */
const OPERATOR_PREFIX = 'gwop1.'

/**
 * Returns the addresses at which operators reach each peer. Only this peer's operator port is known, so the default
 * port is assumed for other peers.
 */
function placesOf({ agreement, config }: Context): OperatorEndpoint[] {
  const { peers, sites } = agreement.mesh.state
  return Object.values(peers).map(({ addresses, id, name, site }) => ({
    id,
    name,
    site: sites[site]?.name ?? site,
    addresses: [
      ...new Set(
        addresses.flatMap((address) => {
          const [, kind, host = '', port] =
            /^\/(ip4|ip6|dns[46]?)\/([^/]+)\/tcp\/(\d+)(?:\/p2p\/[^/]+)?$/.exec(address) ?? []
          if (port === undefined) return []
          const at = id === config.identity.peer ? config.operatorPort : Number(port) + OPERATOR_PORT_ABOVE
          return [kind === 'ip6' ? `[${host}]:${at}` : `${host}:${at}`]
        }),
      ),
    ].slice(0, 8),
  }))
}

function showOperators(context: Context): OperatorView[] {
  const agreed = agreedAge(context, 'mesh')
  return Object.values(context.agreement.mesh.state.operators ?? {})
    .toSorted((a, b) => (a.name < b.name ? -1 : 1))
    .map(({ endsMs, id, issuer, name, rights = ALL_RIGHTS, sinceMs }) => ({
      id,
      name,
      ...rights,
      since: new Date(sinceMs).toISOString(),
      ...(endsMs ? { endsAt: expiryText(endsMs) } : {}),
      ...namingPeers(context, { admittedBy: issuer }),
      ...agreed,
    }))
}
