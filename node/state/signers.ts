/** What the logs keep for sites that name signers: the mesh's has their keys, and a site's the hosts and VMs that it lets in. */
import { FLEETS, SITE_RIGHTS } from '../../protocols/features.ts'
import { siteId } from '../../protocols/ids.ts'
import { SIGNERS_MAX, SITE_VMS_MAX } from '../../protocols/limits.ts'
import { boolean, dictionary, integer, list, optional, record, since, text } from '../../protocols/shape.ts'
import { signerKey } from '../../protocols/signatures.ts'
import { admittedOf } from './mesh-index.ts'

/** As a peer has published them. The peer itself goes by its configuration alone. */
export const signers = since(FLEETS, optional(list(signerKey, SIGNERS_MAX)))

const wallMs = integer(0, 2 ** 48)

/** Keys that a peer has named before, the oldest first. Until that time they can remove it. */
export const formerSigners = since(
  SITE_RIGHTS,
  optional(record({ keys: list(signerKey, SIGNERS_MAX), untilMs: wallMs })),
)

/** Of a lost site: a signer lets the site `to` recover its VMs. */
export const givenUpFields = { to: siteId, untilMs: wallMs }

export const invitationFields = {
  untilMs: wallMs,
  /** The digest of the checks that the VM's source may run in its guest. */
  checks: optional(text(64)),
}
/** By the id of a peer or of a VM. */
export const invitations = since(
  FLEETS,
  optional(dictionary(record({ ...invitationFields, isUsed: optional(boolean) }), SITE_VMS_MAX)),
)

type Peers = Readonly<
  Record<string, { readonly id: string; readonly site: string; readonly signers?: readonly string[] }>
>

/** The keys that any host of the site names. */
export const signersOf = ({ peers }: { readonly peers: Peers }, site: string): string[] => [
  ...new Set(admittedOf(peers, site).flatMap(({ peer }) => peers[peer]?.signers ?? [])),
]

export const namesSigners = (mesh: { readonly peers: Peers }, site: string): boolean =>
  signersOf(mesh, site).length > 0
