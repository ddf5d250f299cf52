/**
 * Protects a site that names signers: refuses outside requests that none of the signers has signed. The first host that
 * a request reaches decides:
 *
 *   request ──▶ refused, with a challenge ──▶ the command signs the challenge and what was typed ──▶ `signature.present`: a pass
 *   the same request ──▶ uses the pass up, if what was typed covers it (requests.ts) ──▶ goes on as one of the site's own
 *
 * So a signature does not travel with its request, and needs neither a log nor a wall clock. A challenge names one
 * host, and ends with its process: that host alone has to remember what was used, and only in memory.
 */
import { createHmac } from 'node:crypto'
import { parseJson } from '../../../protocols/ask/answers.ts'
import type { Failure } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { CHALLENGE_MS, REQUEST_KEYS_MAX, SIGNATURES_KEPT_MAX } from '../../../protocols/limits.ts'
import { digestOf, fingerprintOf, whyUnsigned } from '../../../protocols/signatures.ts'
import { isMethod, OPERATIONS, type Params } from '../../rpc/operations.ts'
import type { Challenge } from '../../rpc/operations/signers.ts'
import { mayAsk, operationOf } from '../../rpc/roles.ts'
import type { MeshCommand } from '../../state/mesh-machine.ts'
import { namesSigners, signersOf } from '../../state/access/signers.ts'
import { refusesLimited } from '../scopes/mesh-commands.ts'
import { demandOfCommand, isMeshCommand, refusesMisdated, removersOf } from './mesh-commands.ts'
import type { Covers, Typed } from './requests.ts'
import type { Context } from '../../features/context.ts'

type Asked = Pick<Challenge, 'site' | 'asker' | 'question'>
/** A verified signature that admits one request. `typed` is the signed command, and is deleted when the pass is used. */
type Pass = Asked & { readonly expiresMs: number; readonly signer: string; typed?: Typed }
type Why = (Failure & { code: 'SIGNATURE_NEEDED' })['why']

/**
 * The least interval between requests for the site's list of hosts. Each message of an unknown host triggers a request,
 * and such a host sends several a second.
 */
const ASK_HOSTS_MS = 5_000

export class Border {
  readonly #context: () => Context
  /** The verified signatures, each of which admits one request, by their nonce. */
  readonly #passes = new Map<string, Pass>()
  #secret: Uint8Array | undefined
  /** For each host that was asked, the list of the site's hosts that it reported. */
  readonly #vouched = new Map<PeerId, readonly PeerId[]>()
  #askedMs = -Infinity

  constructor(context: () => Context) {
    this.#context = context
  }

  get isClosed(): boolean {
    return (this.#context().config.signers?.length ?? 0) > 0
  }

  /**
   * Returns true if this site has not accepted the peer as one of its own. The mesh's log does not count, because other
   * sites write to it. Only a host that does not have its site's log yet must trust the mesh's log.
   */
  disowns(peer: PeerId): boolean {
    if (!this.isClosed) return false
    const { agreement, config } = this.#context()
    const { hosts, invitations, witness } = agreement.site.state
    if (hosts[config.identity.peer] === undefined) return false
    if (hosts[peer] || invitations?.[peer] || (agreement.site.isMember(peer) && peer !== witness))
      return false
    if (this.#vouched.values().some((known) => known.includes(peer))) return false
    if ((agreement.mesh.state.peers[peer]?.site ?? config.identity.site) === config.identity.site)
      this.#askForHosts()
    return true
  }

  /** Returns a failure if a request from a peer of another site lacks the required signature. */
  refusesUnsigned(asker: PeerId, question: string, demand: Covers | 'inside'): Failure | undefined {
    return this.#use({ site: this.#context().config.identity.site, asker, question }, demand)
  }

  /**
   * Returns a failure if a remote operator's request lacks the required signature. Any peer can admit an operator, so
   * all remote operators count as outsiders. `params` have not been validated yet.
   */
  refusesOperator(asker: PeerId, question: string, params: unknown): Failure | undefined {
    if (!this.isClosed || !isMethod(question)) return undefined
    // `guest.connect` needs no signature, because the request for its ticket was signed.
    if (question === 'guest.connect' || question === 'signature.present') return undefined
    if (mayAsk('viewer', question) && question !== 'vm.forecast') return undefined
    const asked = checked(question, params)
    const { site } = this.#context().config.identity
    return asked && this.#use({ site, asker, question }, (typed) => digestOf(typed) === digestOf(asked))
  }

  /**
   * Returns a failure if a peer may not propose a command of the mesh's log. It checks the rights of the peer's site
   * first. Then it checks for a signature on behalf of the affected site, with the keys that the site has published.
   * A dry run needs no signature, and uses none up.
   */
  refusesCommand(asker: PeerId, command: MeshCommand, isDryRun = false): Failure | undefined {
    const context = this.#context()
    const { state } = context.agreement.mesh
    const { nowMs } = context.observation.time()
    const refused = refusesLimited(state, asker, command, nowMs) ?? refusesMisdated(context, command, nowMs)
    if (refused !== undefined || isDryRun) return refused
    const { site, demand } = demandOfCommand(context, command, nowMs)
    if (site === undefined || site === state.peers[asker]?.site) return undefined
    const asked = { site, asker, question: command.kind }
    return namesSigners(state, site) && this.#keysFor(asked).length > 0 ? this.#use(asked, demand) : undefined
  }

  /**
   * Verifies a signature, and stores a pass that admits the signed request once.
   * @throws GodwitError FRAME_INVALID
   */
  present({ order, signature }: Params<'signature.present'>): Failure | undefined {
    const { config, ports } = this.#context()
    const { asker, expiresMs, method, nonce, question, site } = order
    const nowMs = ports.clock.nowMs()
    for (const [key, pass] of this.#passes) if (pass.expiresMs < nowMs) this.#passes.delete(key)
    const isCurrent = nowMs <= expiresMs && order.tag === this.#challenge(order, expiresMs).tag
    const why =
      whyUnsigned(this.#keysFor(order), 'request', order, signature) ??
      (isCurrent ? undefined : 'expired') ??
      (this.#passes.has(nonce) ? 'used' : undefined)
    if (why !== undefined) return this.#refusal(order, why)
    const typed = checked(method, parseJson(order.params, 'order.params', REQUEST_KEYS_MAX))
    if (typed === undefined) return this.#refusal(order, 'altered')
    // The limit on stored signatures (passes) applies to each site separately, because any peer can sign for its own
    // site and so could exhaust a shared limit.
    if ([...this.#passes.values()].filter((pass) => pass.site === site).length >= SIGNATURES_KEPT_MAX)
      return { code: 'PEER_BUSY', peer: config.identity.peerName, what: 'signatures' }
    const signer = fingerprintOf(signature.slice(0, signature.indexOf(':')))
    this.#passes.set(nonce, { site, asker, question, expiresMs, signer, typed })
    return undefined
  }

  #use(asked: Asked, demand: Covers | 'inside'): Failure | undefined {
    if (demand === 'inside') return this.#refusal(asked, demand)
    const { clock, events } = this.#context().ports
    for (const pass of this.#passes.values()) {
      const { asker, expiresMs, question, signer, site, typed } = pass
      if (site !== asked.site || asker !== asked.asker || question !== asked.question) continue
      if (typed === undefined || expiresMs < clock.nowMs() || !demand(typed)) continue
      delete pass.typed
      // `vm.logs` is not journaled, because `vm logs --follow` sends it every second.
      if (question !== 'vm.logs')
        events.record('peer-request', { subject: typed.method, text: `${question} signed by ${signer}` })
      return undefined
    }
    const challenge = this.#challenge(asked, Math.floor(clock.nowMs()) + CHALLENGE_MS)
    return { ...this.#refusal(asked, 'unsigned'), challenge }
  }

  #keysFor({ question, site }: Asked): readonly string[] {
    const { agreement, config, observation } = this.#context()
    const { state } = agreement.mesh
    if (!isMeshCommand(question)) return config.signers ?? []
    const isEnding = question === 'peer-remove' || question === 'site-limit'
    return isEnding ? removersOf(state, site, observation.time().nowMs) : signersOf(state, site)
  }

  #challenge({ asker, question, site }: Asked, expiresMs: number): Challenge {
    const { config, ports } = this.#context()
    const terms = { mesh: config.identity.mesh, site, host: config.identity.peer, asker, question, expiresMs }
    this.#secret ??= ports.secrets.make()
    return { ...terms, tag: createHmac('sha256', this.#secret).update(digestOf(terms)).digest('hex') }
  }

  #refusal({ question, site }: Asked, why: Why): Failure & { code: 'SIGNATURE_NEEDED' } {
    const name = this.#context().agreement.mesh.state.sites[site]?.name ?? site
    return {
      code: 'SIGNATURE_NEEDED',
      what: NAMES[question] ?? question.replace(/[.-]/, ' '),
      site: name,
      why,
    }
  }

  /**
   * Asks the site's known hosts for their lists of hosts. A host that joined while this peer was off may have become
   * the site's leader, and only that leader would send the log entry that accepts it.
   */
  #askForHosts(): void {
    const { agreement, ports, rpc } = this.#context()
    if (ports.clock.nowMs() < this.#askedMs + ASK_HOSTS_MS) return
    this.#askedMs = ports.clock.nowMs()
    for (const host of ports.transport.connected().filter((peer) => agreement.site.state.hosts[peer]))
      rpc.call(host, 'site.hosts', {}, (told) => told.ok && this.#vouched.set(host, told.value.hosts))
  }
}

/** The names that messages use for internal requests, which an operator would not recognise. */
const NAMES: Readonly<Record<string, string>> = {
  'vm.create-here': 'vm create',
  'vm.protect': 'vm set',
  'vm.forecast': 'vm move',
  'vm.rehearse': 'vm move',
  'move.permit': 'vm move',
  'move.reserve': 'vm move',
  'site-give-up': 'site recover',
  'point.read': 'reading a recovery point',
  'way-open': 'a way into a network',
  'way-close': 'closing a way into a network',
  admit: 'a join token of another site',
}

/**
 * Validates a request's parameters and fills in the defaults that its handler would get. Returns undefined for an
 * invalid request.
 */
function checked(sent: string, params: unknown): Typed | undefined {
  const method = operationOf(sent, params)
  const parsed = isMethod(method) ? OPERATIONS[method].params.safeParse(params ?? {}) : undefined
  return parsed?.success === true ? ({ method, params: parsed.data } as Typed) : undefined
}
