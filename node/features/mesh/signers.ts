/** Takes signatures to the hosts that have asked for them, and shows the signers of all sites. */
import type { PeerId } from '../../../protocols/ids.ts'
import { refuse, refuseIf } from '../../../protocols/outcome.ts'
import { fingerprintOf } from '../../../protocols/signatures.ts'
import type { SignerView } from '../../rpc/operations/signers.ts'
import { peersOfSite } from '../../state/mesh.ts'
import { namesSigners, signersOf } from '../../state/signers.ts'
import { passTo } from '../../toolkit/forwarding.ts'
import { invite, isInvited } from '../../toolkit/invitations.ts'
import { nameOfPeer } from '../../toolkit/lookup.ts'
import type { Context, Handlers } from './context.ts'

/** A third site asks these for the command. */
const OF_THIRD_SITES: ReadonlySet<string> = new Set(['move.permit', 'site-give-up'])

export const SIGNER_HANDLERS = {
  'signer.list': showSigners,

  *'signature.present'(context, call) {
    const { agreement, border } = context
    const { identity } = context.config
    const { asker, host, mesh, question } = call.params.order
    const { peers } = agreement.mesh.state
    // A peer that was asked could answer with a challenge that it got elsewhere, to have that signed for itself.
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
    // The request for an invited VM needed no signature, so it must not prolong the invitation.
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

/** Whether the mesh's log lists a peer in a site that names signers, and that site does not report it as a host. */
export function isUnaccepted({ agreement, border, config, observation }: Context, peer: PeerId): boolean {
  const { site = '' } = agreement.mesh.state.peers[peer] ?? {}
  if (site === config.identity.site) return border.disowns(peer)
  const isReported = observation.digest(site)?.digest.hosts?.some(({ id }) => id === peer)
  return isReported === false && namesSigners(agreement.mesh.state, site)
}
