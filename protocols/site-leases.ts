/**
 * The lease of a VM that another site may take over (docs/internals/design.md, Failover between sites). The *holder* is
 * the peer of that site which holds the VM's replica. Two logs record the lease, under one number:
 *
 *   the site's log   released ──▶ leased ─────────────────────────────▶ released
 *   the mesh's log                  └──▶ armed ──▶ disarmed, or taken ──┘
 *
 * The site's log binds every host of the site that gets the VM. The mesh's log decides between a disarming and a take.
 */
import { peerId } from './ids.ts'
import { ARMING, siteGeneration as generation } from './pairs.ts'
import { type Of, oneOf, optional, record } from './shape.ts'

export const SITE_LEASE = {
  ...ARMING,
  /**
   * `doubted` means that a host has taken the VM over in a recovered log of the site, which may have lost a lease. That
   * lease has no known holder.
   */
  state: oneOf('released', 'leased', 'doubted'),
  holder: optional(peerId),
  /** The generation of the mesh's log in which the VM is armed under this lease. No later lease has an earlier one. */
  meshGeneration: generation,
  /** The generation of the site's log to which the VM's host has proposed these terms. */
  siteGeneration: generation,
}

/** The terms of the lease, as the site's log and the host's grant store them. */
export const siteLease = record(SITE_LEASE)
export type SiteLease = Of<typeof siteLease>

/** The newest arming of a VM in the mesh's log. It has a `holder` until it is disarmed. */
export const meshArming = record({ ...ARMING, holder: optional(peerId), generation })
export type MeshArming = Of<typeof meshArming>

/**
 * How operators see a VM with `failover: site`.
 *
 *   armed     the holder starts the VM when its host stops renewing the lease
 *   unarmed   no other site starts the VM by itself, and the guest is not frozen when its site is cut off
 *   waits     the lease is to end, and neither the holder nor the mesh has confirmed that. The guest may be frozen
 *   off       no guest runs
 */
export const SITE_FAILOVER_STATES = ['unarmed', 'armed', 'waits', 'off'] as const
