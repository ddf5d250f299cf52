/**
 * Operators at machines that run no peer: their tokens, their admission, and the list of them. The mesh's group decides, so an admitted
 * operator may use every peer.
 */
import { type Failure, failureOf } from '../../../protocols/errors.ts'
import { FLEETS } from '../../../protocols/features.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { encodeToken } from '../../../protocols/join/token.ts'
import { type Done, failed, must, ok } from '../../../protocols/outcome.ts'
import { basedOn, retryOutdated } from '../../state/basis.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { findInMesh, namingPeers } from '../../toolkit/lookup.ts'
import type { Answer } from '../../rpc/operations.ts'
import { caughtUp } from '../../toolkit/old/logs.ts'
import { agreedAge } from './show.ts'
import type { OperatorView } from '../../rpc/operations/operators.ts'
import { OPERATOR_PORT_ABOVE } from '../../base/config/config-keys.ts'
import { answering } from '../../rpc/call.ts'
import { type MeshState, siteNamed } from '../../state/mesh.ts'
import { projectNamed } from '../../state/projects.ts'
import { ALL_RIGHTS, describeRights, type Scope, withRights } from '../../state/rights.ts'
import { expiryText, newToken } from './viewer-tokens.ts'
import { refuse } from '../../toolkit/old/forwarding.ts'
import type { Asking } from '../../api/scopes/gate.ts'

/** What such a machine says with its token. `secret` in hex. */
export type Login = { readonly tokenId: string; readonly secret: string; readonly name: string }
/** Where an operator finds the peers: `host:port` of their ports for operators. */
export type Place = Answer<'operator.places'>[number]
export type Welcome = { readonly mesh: string; readonly peers: readonly Place[] }

export const OPERATORS = {
  'token.create-operator'(context, { params: { expiryMs, rights }, done }) {
    const { agreement, config } = context
    const { mesh } = config.identity
    if (config.operatorPort === 0)
      refuse({
        code: 'USAGE',
        why: 'operatorListen of this peer is off or has no fixed port: no operator can connect to it',
      })
    checkScope(context, rights)
    const { secret, ...made } = newToken(context, expiryMs)
    const { expiresMs, id, issuer } = made
    const command = {
      kind: 'token-create' as const,
      ...made,
      siteName: '',
      makesRoom: true,
      operator: true,
      ...withRights(rights),
    }
    agreement.proposeMesh(command, (outcome) => {
      if (!outcome.ok) return done(outcome)
      const addresses = placesOf(agreement.mesh.state, issuer, config.operatorPort)
        .filter(({ id: each }) => each === issuer)
        .flatMap((place) => place.addresses)
      const token = encodeToken({ mesh, id, secret, issuer, addresses, expiresMs, site: undefined })
      done(ok({ token: token.replace(/^gw1\./, OPERATOR_PREFIX), id, expiresAt: expiryText(expiresMs) }))
    })
  },

  /** What it does not name stays. */
  'operator.set'(context, call) {
    const { dryRun, name, ...asked } = call.params
    const { agreement, ports } = context
    const set = (done: typeof call.done): void => {
      const { project, role, site, ...known } = must(findInMesh('operator', name, showOperators(context)))
      checkScope(context, asked.scope)
      const rights = {
        role: asked.role ?? role,
        ...(asked.scope ?? { ...(project && { project }), ...(site && { site }) }),
      }
      const answer = ok({ ...known, ...rights })
      const off = agreement.mesh.lacks(FLEETS)
      if (dryRun) return done(off === undefined ? answer : failed(off))
      agreement.proposeMesh(
        {
          kind: 'operator-set',
          operator: known.id,
          ...withRights(rights),
          ...basedOn(agreement.mesh, agreement.mesh.state.operators?.[known.id]?.rights),
        },
        (outcome) => {
          if (!outcome.ok) return done(outcome)
          ports.events.record('operator-set', { operator: known.name, rights: describeRights(rights) })
          caughtUp(context, 'mesh', () => done(answer))
        },
      )
    }
    retryOutdated(call.done, (done) => caughtUp(context, 'mesh', () => answering(done, () => set(done))))
  },

  'operator.remove'(context, { params, done }) {
    // This peer may not have applied the admission yet.
    caughtUp(context, 'mesh', () => {
      const found = findInMesh('operator', params.name, showOperators(context))
      if (!found.ok) return done(found)
      context.agreement.proposeMesh({ kind: 'operator-remove', operator: found.value.id }, (outcome) =>
        done(outcome.ok ? found : outcome),
      )
    })
  },

  'operator.list': (context, { done }) => done(ok(showOperators(context))),

  'operator.places': ({ agreement, config }, { done }) =>
    done(ok(placesOf(agreement.mesh.state, config.identity.peer, config.operatorPort))),
} satisfies HandlersCb

/** @throws GodwitError NOT_FOUND */
function checkScope({ agreement: { mesh } }: Context, { project, site }: Scope = {}): void {
  if (project !== undefined && !projectNamed(mesh.state, project))
    refuse({ code: 'NOT_FOUND', what: 'project', name: project })
  if (site !== undefined && !siteNamed(mesh.state, site))
    refuse({ code: 'NOT_FOUND', what: 'site', name: site })
}

/** So that a token for an operator is not taken for one that admits a peer. */
const OPERATOR_PREFIX = 'gwop1.'

/** Of this peer the port is known; that of others is the usual one. */
function placesOf({ peers, sites }: MeshState, self: PeerId, ownPort: number): Place[] {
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
          const at = id === self ? ownPort : Number(port) + OPERATOR_PORT_ABOVE
          return [kind === 'ip6' ? `[${host}]:${at}` : `${host}:${at}`]
        }),
      ),
    ].slice(0, 8),
  }))
}

/** For the port at which operators connect. */
export type Operators = {
  /** Whether the mesh has an operator, or this peer made a token for one that is still valid. */
  isWanted(): boolean
  /** Undefined for a stranger, and for one who was removed. */
  nameOf(id: PeerId): string | undefined
  /** In words. */
  rightsOf?(id: PeerId): string
  login(id: PeerId, login: Login, done: Done<Welcome>): void
  /** Answers as far as its rights go. */
  ask(id: PeerId, asking: Asking): void
  /** For guests that are closed to other sites (node/toolkit/closed-guests.ts). */
  refusesEntry?(id: PeerId, method: string, params: unknown): Failure | undefined
}

export function operatorsOf(context: Context): Operators {
  const { agreement, config, ports } = context
  const state = (): MeshState => agreement.mesh.state
  const { peer: self } = config.identity
  return {
    isWanted: () =>
      Object.keys(state().operators ?? {}).length > 0 ||
      Object.values(state().tokens).some(
        ({ expiresMs, issuer, operator }) =>
          operator === true && issuer === self && expiresMs > ports.clock.wallMs(),
      ),
    nameOf: (id) => state().operators?.[id]?.name,
    rightsOf: (id) => describeRights(state().operators?.[id]?.rights ?? ALL_RIGHTS),
    ask(id, asking) {
      const { done, params, send } = asking
      const known = state().operators?.[id]
      if (known === undefined) return done(failed({ code: 'OPERATOR_UNKNOWN' }))
      const { rights } = known
      if (rights === undefined) return send(params, done)
      import('../../api/scopes/gate.ts')
        .then(({ askWith }) => askWith(context, rights, asking))
        .catch((error: unknown) => done(failed(failureOf(error))))
    },
    login(id, { name, secret, tokenId }, done) {
      const secretHash = ports.secrets.hash(Buffer.from(secret, 'hex'))
      const nowMs = ports.clock.wallMs()
      const command = { kind: 'operator-admit' as const, tokenId, secretHash, nowMs, operator: id, name }
      agreement.proposeMesh(command, (outcome) =>
        done(
          outcome.ok
            ? ok({ mesh: config.identity.mesh, peers: placesOf(state(), self, config.operatorPort) })
            : outcome,
        ),
      )
    },
  }
}

function showOperators(context: Context): OperatorView[] {
  const agreed = agreedAge(context, 'mesh')
  return Object.values(context.agreement.mesh.state.operators ?? {})
    .toSorted((a, b) => (a.name < b.name ? -1 : 1))
    .map(({ id, issuer, name, rights = ALL_RIGHTS, sinceMs }) => ({
      id,
      name,
      ...rights,
      since: new Date(sinceMs).toISOString(),
      ...namingPeers(context, { admittedBy: issuer }),
      ...agreed,
    }))
}
