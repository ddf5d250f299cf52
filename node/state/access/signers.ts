/**
 * The records for sites that name signers, whose signatures they demand on requests. The mesh's log has the signers'
 * keys, and a site's log has the hosts and VMs that the site lets in.
 */
import { FLEETS, SAFE_DEFAULTS, SITE_RIGHTS } from '../../../protocols/features.ts'
import { siteId, type VmId, vmId } from '../../../protocols/ids.ts'
import { SIGNERS_MAX, SITE_VMS_MAX } from '../../../protocols/limits.ts'
import {
  boolean,
  dictionary,
  integer,
  list,
  optional,
  record,
  since,
  text,
} from '../../../protocols/shape.ts'
import { signerKey } from '../../../protocols/signatures.ts'
import { admittedOf } from '../mesh-index.ts'

/** The signers' keys as a peer has published them. The peer itself trusts only its configuration. */
export const signers = since(FLEETS, optional(list(signerKey, SIGNERS_MAX)))

const wallMs = integer(0, 2 ** 48)

/**
 * The signers' keys that a peer has named earlier, the oldest first. Until `untilMs`, they can still sign the peer's
 * removal.
 */
export const formerSigners = since(
  SITE_RIGHTS,
  optional(record({ keys: list(signerKey, SIGNERS_MAX), untilMs: wallMs })),
)

/** The record by which a signer of a lost site lets the site `to` recover its VMs, or only the VM `vm`. */
export const givenUpFields = { to: siteId, untilMs: wallMs, vm: since(SAFE_DEFAULTS, optional(vmId)) }

/** Whether the record of a lost site lets the site `to` recover a VM at this time. */
export function isGivenUp(
  given: { readonly to: string; readonly untilMs: number; readonly vm?: VmId | undefined } | undefined,
  { nowMs, to, vm }: { readonly vm: VmId; readonly to: string | undefined; readonly nowMs: number },
): boolean {
  return given !== undefined && given.to === to && nowMs <= given.untilMs && (given.vm ?? vm) === vm
}

export const invitationFields = {
  untilMs: wallMs,
  /** The hash of the checks that the source of the VM's move may run in its guest. */
  checks: optional(text(64)),
}
/**
 * The invitations with which a site lets hosts and VMs in if it demands signatures or a move's source has no role
 * there, keyed by the id of the invited peer or VM.
 */
export const invitations = since(
  FLEETS,
  optional(dictionary(record({ ...invitationFields, isUsed: optional(boolean) }), SITE_VMS_MAX)),
)

type Peers = Readonly<
  Record<string, { readonly id: string; readonly site: string; readonly signers?: readonly string[] }>
>

/** Returns the signers' keys that any host of the site names. */
export const signersOf = ({ peers }: { readonly peers: Peers }, site: string): string[] => [
  ...new Set(admittedOf(peers, site).flatMap(({ peer }) => peers[peer]?.signers ?? [])),
]

export const namesSigners = (mesh: { readonly peers: Peers }, site: string): boolean =>
  signersOf(mesh, site).length > 0
