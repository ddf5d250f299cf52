/**
 * Delivers operators' signatures to the hosts that require them for a request, and shows the signing keys that each
 * site accepts.
 */
import type { PeerId } from '../../../protocols/ids.ts'
import { refuse, refuseIf } from '../../../protocols/outcome.ts'
import { fingerprintOf } from '../../../protocols/signatures.ts'
import type { SignerView } from '../../rpc/operations/signers.ts'
import { peersOfSite } from '../../state/mesh.ts'
import { namesSigners, signersOf } from '../../state/access/signers.ts'
import { passTo } from '../../toolkit/forwarding.ts'
import { invite, isInvited } from '../../toolkit/invitations.ts'
import { nameOfPeer } from '../../toolkit/lookup.ts'
import type { Context, Handlers } from './context.ts'

/** The requests that a third site sends on behalf of an operator's command, so that the asking peer may be at any site. */
const OF_THIRD_SITES: ReadonlySet<string> = new Set(['move.permit', 'site-give-up'])

export const SIGNER_HANDLERS = {
  'signer.list': showSigners,

  *'signature.present'(context, call) {
    const { agreement, border } = context
    const { identity } = context.config
    const { asker, host, mesh, question } = call.params.order
    const { peers } = agreement.mesh.state
    // A signature is passed on only if the requesting peer that its challenge names is at this site, or the question is
    // in OF_THIRD_SITES. Otherwise a malicious peer could pass on a challenge that it received elsewhere, and get it
    // signed for its own use.
    const askerSite = peers[asker]?.site ?? (host === identity.peer && identity.site)
    const isOwn = askerSite === identity.site || OF_THIRD_SITES.has(question)
    if (mesh !== identity.mesh || (call.hops === 0 ? !isOwn : host !== identity.peer)) {
      const why = 'the signature was not sent: a peer of another site has asked for it'
      refuse({ code: 'USAGE', why, next: 'the same command again, if the VM has just moved' })
    }
    if (host !== identity.peer) return yield* passTo(context, host, call)
    refuseIf(border.present(call.params))
    return {}
  },

  *'move.permit'(context, { params: { checks, vm } }) {
    // A request for a VM that this site has already allowed to move here (invited) needs no signature, so it must not
    // prolong the invitation.
    if (!isInvited(context, vm, checks)) yield* invite(context, vm, checks)
    return {}
  },

  'site.hosts': ({ agreement }) => ({ hosts: Object.keys(agreement.site.state.hosts) }),
} satisfies Handlers

export function showSigners(context: Context): SignerView[] {
  const { state } = context.agreement.mesh
  return Object.values(state.sites).flatMap(({ id, name }) =>
    signersOf(state, id).map((key) => ({
      site: name,
      fingerprint: fingerprintOf(key),
      key: `ssh-ed25519 ${key}`,
      missingOn: peersOfSite(state, id)
        .filter((peer) => !state.peers[peer]?.signers?.includes(key) && !isUnaccepted(context, peer))
        .map((peer) => nameOfPeer(context, peer)),
    })),
  )
}

/**
 * Returns whether the mesh's log lists a peer in a site with signers, although that site does not report the peer as a
 * host.
 */
export function isUnaccepted({ agreement, border, config, observation }: Context, peer: PeerId): boolean {
  const { site = '' } = agreement.mesh.state.peers[peer] ?? {}
  if (site === config.identity.site) return border.disowns(peer)
  const isReported = observation.digest(site)?.digest.hosts?.some(({ id }) => id === peer)
  return isReported === false && namesSigners(agreement.mesh.state, site)
}
