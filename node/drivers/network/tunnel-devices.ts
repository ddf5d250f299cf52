/**
 * The port to this host's WireGuard devices. Each kind of path has its own, so one path is tried while another carries the guests.
 *
 *                     ┌─ direct ── UDP of the host ──────────────────────────────┐
 *   routers ── VXLAN ─┼─ relayed ─ inside the direct tunnels to and from a relay ┼─ the other host
 *                     └─ mesh ──── this peer, its connection, the other peer ────┘
 */
import type { PeerId } from '../../../protocols/ids.ts'
import type { Done } from '../../../protocols/outcome.ts'
import type { TunnelPath } from '../../../protocols/tunnel/messages.ts'

export type TunnelPlan = {
  readonly peer: PeerId
  key?: string | undefined
  /** False: one host only relays for the other, and there is only the direct path. */
  carries: boolean
  /** Where a new session of the direct path begins. WireGuard then follows the other host. */
  endpoint?: string | undefined
  relay?: PeerId | undefined
  /** Without one, packets of guests wait. */
  path?: TunnelPath | undefined
  /** A new number discards the session of that path, and the 5 s that WireGuard waits between handshakes. */
  readonly sessions: Record<TunnelPath, number>
}

/** The key lasts as long as the devices, and never leaves them. */
export type OwnEnd = { readonly key: string; readonly port: number }
/** `bytes`: as large as a guest's packet of that size; 0 for the smallest. */
export type Probe = { readonly path: TunnelPath; readonly sentMs: number; readonly bytes: number }
export type GuestBytes = { readonly sentBytes: number; readonly receivedBytes: number }
/** Of the direct path: its IP bytes since the last reading, and from where they arrive. */
export type Wire = { readonly bytes: number; readonly seen?: string | undefined }

export type TunnelWatcher = {
  peers(): readonly PeerId[]
  /** A packet waits for a tunnel. Repeated while it does. */
  wanted(peer: PeerId): void
  /** The kernel of that host has answered a probe, whether its peer runs or not. */
  echoed(peer: PeerId, probe: Probe): void
  probed(peer: PeerId, path: TunnelPath): void
  /** Of the mesh path, for `deliver` at that host. */
  packet(peer: PeerId, data: Uint8Array): void
  /** The last router is gone. */
  left(): void
}

export type TunnelDevices = {
  /** `adopt` gets the tunnels that an earlier process has left, before any `apply` is done; it is not called without devices. */
  watch(watcher: TunnelWatcher, adopt: (plans: TunnelPlan[]) => void): void
  hasRouters(): boolean
  /** `plans` is read when the work begins. Without plans and routers the devices are removed, and there is no end. */
  apply(plans: () => readonly TunnelPlan[], done: Done<OwnEnd | undefined>): void
  probe(peer: PeerId, probe: Probe): void
  deliver(peer: PeerId, data: Uint8Array): void
  /** Totals, which may begin again. */
  guestBytes(done: Done<ReadonlyMap<PeerId, GuestBytes>>): void
  wires(done: Done<ReadonlyMap<PeerId, Wire>>): void
}
