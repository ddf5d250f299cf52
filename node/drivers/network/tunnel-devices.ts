/**
 * The interface to this host's WireGuard devices. Each kind of path has its own device, so one path can be probed while
 * another carries the guests' traffic.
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
  /**
   * Whether the tunnel carries guests' traffic. If not, one host only relays for the other, and only the direct path
   * exists.
   */
  carries: boolean
  /** The initial endpoint of a new session on the direct path. WireGuard then follows the other host's address. */
  endpoint?: string | undefined
  relay?: PeerId | undefined
  /** The path that guests' packets take. While there is none, they are queued. */
  path?: TunnelPath | undefined
  /**
   * A session number for each path. Changing it discards that path's WireGuard session, and skips the 5 s that
   * WireGuard waits between handshakes.
   */
  readonly sessions: Record<TunnelPath, number>
}

/**
 * This host's WireGuard public key and port. The key pair lasts as long as the devices, and the private key never
 * leaves them.
 */
export type OwnEnd = { readonly key: string; readonly port: number }
/** A probe of a path. It is as large as a guest's packet of `bytes`, or as small as possible if `bytes` is 0. */
export type Probe = { readonly path: TunnelPath; readonly sentMs: number; readonly bytes: number }
export type GuestBytes = { readonly sentBytes: number; readonly receivedBytes: number }
/**
 * The IP bytes of the direct WireGuard tunnel to a host since the last reading, and the endpoint from which the other
 * host's packets arrive.
 */
export type Wire = { readonly bytes: number; readonly seen?: string | undefined }

export type TunnelWatcher = {
  peers(): readonly PeerId[]
  /** Called repeatedly while a packet waits for a tunnel to `peer`. */
  wanted(peer: PeerId): void
  /** Called when the other host's kernel has answered a probe, which works even while its peer is down. */
  echoed(peer: PeerId, probe: Probe): void
  probed(peer: PeerId, path: TunnelPath): void
  /**
   * Called with a tunnel packet that travels over the peers' own connection. It must be passed to `deliver` on the host
   * `peer`.
   */
  packet(peer: PeerId, data: Uint8Array): void
  /** Called when the last router has been detached. */
  left(): void
}

export type TunnelDevices = {
  /**
   * Registers the watcher. If an earlier process has left devices, `adopt` gets their tunnels before any `apply`
   * completes.
   */
  watch(watcher: TunnelWatcher, adopt: (plans: TunnelPlan[]) => void): void
  hasRouters(): boolean
  /**
   * Makes the devices match `plans`, which is read when the work begins. Without plans and routers, the devices are
   * removed and the result is undefined.
   */
  apply(plans: () => readonly TunnelPlan[], done: Done<OwnEnd | undefined>): void
  probe(peer: PeerId, probe: Probe): void
  deliver(peer: PeerId, data: Uint8Array): void
  /** Reads the total guest traffic for each host. The counters may restart from zero. */
  guestBytes(done: Done<ReadonlyMap<PeerId, GuestBytes>>): void
  wires(done: Done<ReadonlyMap<PeerId, Wire>>): void
}
