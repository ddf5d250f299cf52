/**
 * The interface to this host's routers. The host has one router for each network that it uses. The peer only configures
 * them: packets flow while it is down.
 *
 *   guest ── tap ── router ── tunnels to other hosts (node/features/networks/tunnels/)
 *                     └── the host: the internet, the site's LAN, published ports
 */
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import type { NetworkRule } from '../../../protocols/networks.ts'
import type { Done } from '../../../protocols/outcome.ts'

/** A NIC of a VM that this host runs, may start, or is about to receive. */
export type LocalCard = {
  readonly vm: VmId
  /** The VM's name, which DHCP hands out as the host name. */
  readonly name: string
  readonly mac: string
  readonly address: string
  /** The NIC's rate limit, which applies to each direction. */
  readonly rateMbit?: number | undefined
  /**
   * Whether the guest has been stopped here for a move, or has left. Packets from other hosts are then forwarded along
   * its route too.
   */
  readonly isLeaving?: boolean | undefined
}

export type HostPort = { readonly protocol: 'tcp' | 'udp'; readonly port: number }

export type PublishedPort = HostPort & {
  /** New connections to the published port are spread over these guest addresses. Without any they are refused. */
  readonly targets: readonly string[]
  readonly targetPort: number
}

/** The complete configuration of one router, as plain data. */
export type RouterPlan = {
  readonly id: string
  readonly name: string
  readonly subnet: string
  /** The subnets of the mesh's other networks. They are blocked for guests, because the LAN may have a route to them. */
  readonly otherSubnets?: readonly string[]
  readonly cards: readonly LocalCard[]
  /**
   * The host of each address that is not on this host. A local NIC that has such a route and is not leaving is
   * arriving: it gets only the packets that other hosts send here.
   */
  readonly routes: Readonly<Record<string, PeerId>>
  /** The DNS answers by full name, such as `web.hill.internal`. A service without a healthy VM has no addresses. */
  readonly names: Readonly<Record<string, readonly string[]>>
  readonly rules: readonly NetworkRule[]
  readonly default: NetworkRule['action']
  /** The addresses of each tag that a rule names, including `lan` and `laptops`. */
  readonly tags: Readonly<Record<string, readonly string[]>>
  /**
   * The ingress settings, if this host is an ingress of the network. Guests see clients of its published ports and from
   * its LAN under `address`.
   */
  readonly entry?: {
    readonly address: string
    readonly routesLan: boolean
    readonly ports: readonly PublishedPort[]
    readonly laptops?: {
      readonly port: number
      readonly all: readonly { readonly key: string; readonly address: string }[]
    }
  }
}

/**
 * A fault of the router of the network named `network`. `isFirewall` means that the router is correct, but another
 * program's firewall drops its packets.
 */
export type RouterFault = { readonly network: string; readonly why: string; readonly isFirewall?: boolean }

export type Probe = {
  readonly address: string
  readonly protocol: 'tcp' | 'udp' | 'icmp'
  readonly port?: number | undefined
}
export type Echo = { readonly state: 'open' | 'closed' | 'silent'; readonly rttMs: number }

export type Routers = {
  /**
   * Makes the host's routers match the plans, and removes everything that the plans lack. Parts that are already
   * correct are not interrupted. Failed parts are retried without another call.
   */
  apply(plans: readonly RouterPlan[], done: Done<void>): void
  /**
   * Changes one route within a few ms, ahead of the next plan. If `to` is undefined, the address is routed to the NIC
   * on this host.
   */
  steer(network: string, address: string, to: PeerId | undefined): void
  /** Probes a guest or a laptop of this host from the gateway, for at most three seconds. */
  probe(network: string, probe: Probe, done: Done<Echo>): void
  /**
   * Removes all routers, after the peer has left its mesh. Unlike `apply`, it also cuts off guests that are still
   * running.
   */
  removeAll(done: Done<void>): void
  /**
   * Returns this host's WireGuard public key for a network's laptops, in base64. The key is available without a
   * router, and changes only through `setLaptopSecret`.
   */
  laptopKey(network: string): string
  /** Returns the private key that belongs to `laptopKey`, in base64. */
  laptopSecret(network: string): string
  /** Makes this host use another host's private key from now on, so that the files of that host's laptops work here. */
  setLaptopSecret(network: string, secret: string, done: Done<void>): void
  /** Returns a fault for each router that does not match its wanted configuration. */
  faults(): readonly RouterFault[]
}
