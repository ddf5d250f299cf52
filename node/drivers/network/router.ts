/**
 * The port to this host's routers, one for each network that it uses. The peer only configures them: packets flow while it is down.
 *
 *   guest ── tap ── router ── tunnels to other hosts (node/features/networks/tunnels/)
 *                     └── the host: the internet, the site's LAN, published ports
 */
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import type { NetworkRule } from '../../../protocols/networks.ts'
import type { Done } from '../../../protocols/outcome.ts'

/** A card of a VM that this host runs, may start, or is about to get. */
export type LocalCard = {
  readonly vm: VmId
  /** Of the VM, for DHCP. */
  readonly name: string
  readonly mac: string
  readonly address: string
  /** In each direction. */
  readonly rateMbit?: number | undefined
  /** Its guest has stopped here for a move, or has left. What other hosts send here follows its route, too. */
  readonly isLeaving?: boolean | undefined
}

export type HostPort = { readonly protocol: 'tcp' | 'udp'; readonly port: number }

export type PublishedPort = HostPort & {
  /** New connections are spread over these addresses. Without any they are refused. */
  readonly targets: readonly string[]
  readonly targetPort: number
}

/** All that one router does. Plain data. */
export type RouterPlan = {
  readonly id: string
  readonly name: string
  readonly subnet: string
  /** Those of the mesh's other networks, to which a LAN may have a route. Guests do not reach them. */
  readonly otherSubnets?: readonly string[]
  readonly cards: readonly LocalCard[]
  /** The host of each address that is not here. A card that has one is arriving, unless it leaves: it gets only what other hosts send here. */
  readonly routes: Readonly<Record<string, PeerId>>
  /** Answers by full name, such as `web.hill.internal`. A service without a healthy VM has none. */
  readonly names: Readonly<Record<string, readonly string[]>>
  readonly rules: readonly NetworkRule[]
  readonly default: NetworkRule['action']
  /** The addresses of each tag that a rule names, also of `lan` and `laptops`. */
  readonly tags: Readonly<Record<string, readonly string[]>>
  /** If this host is a way in. Guests see clients of its ports and of its LAN under `address`. */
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

/** `network` is a name. `isFirewall`: the router is right, and another program drops its packets. */
export type RouterFault = { readonly network: string; readonly why: string; readonly isFirewall?: boolean }

export type Probe = {
  readonly address: string
  readonly protocol: 'tcp' | 'udp' | 'icmp'
  readonly port?: number | undefined
}
export type Echo = { readonly state: 'open' | 'closed' | 'silent'; readonly rttMs: number }

export type Routers = {
  /**
   * Makes the host match the plans, and removes what they lack. What is right already is not interrupted. What fails is tried again without
   * another call.
   */
  apply(plans: readonly RouterPlan[], done: Done<void>): void
  /** Changes one route within a few ms, ahead of the next plan. Undefined: to the card here. */
  steer(network: string, address: string, to: PeerId | undefined): void
  /** Tries a guest or a laptop of this host from the gateway, for three seconds at most. */
  probe(network: string, probe: Probe, done: Done<Echo>): void
  /** For a peer that has left its mesh. Unlike `apply`, it also cuts off guests that still run. */
  removeAll(done: Done<void>): void
  /** The public key that laptops meet at this host, in base64. It never changes, and needs no router. */
  laptopKey(network: string): string
  /** The routers that do not match their plans. */
  faults(): readonly RouterFault[]
}
