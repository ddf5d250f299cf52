/** The configuration of a peer as node/compose.ts takes it: checked, and in the units of the code. */
import type { Identity } from '../../../storage/records.ts'
import type { Limits } from './bandwidth-limits.ts'
import type { Quota } from './quota.ts'
import type { NamedDevices } from './device-address.ts'

export type NodeConfig = {
  readonly identity: Identity
  readonly version: string
  readonly labels: Readonly<Record<string, string>>
  readonly devices?: NamedDevices
  /** The part of this host that VMs may use. */
  readonly capacity: { readonly cpus: number; readonly memoryMiB: number; readonly diskBytes: number }
  /** The disk quota for images. If it is undefined, only the size of the disk limits them. */
  readonly quota?: Quota | undefined
  /** The pool that holds the chunk store, from the key `store.pool`. */
  readonly storePool?: string
  /**
   * The Raft settings. Peers with the same `uplink` are assumed to fail together. An empty `uplink` means the site's
   * uplink.
   */
  readonly raft: { readonly noVote: boolean; readonly uplink: string; readonly levelMax?: number | undefined }
  /** The default address for published images, or empty if there is none. */
  readonly torrentListen: string
  /** The thresholds for alerts, or undefined if the configuration names no target for alerts. */
  readonly alerts?: AlertLimits | undefined
  /** The bandwidth limits of bulk transfers. */
  readonly limits: Limits
  /**
   * Whether this peer declares its site's link as metered. The site is metered if any of its peers does so
   * (state/mesh-index.ts).
   */
  readonly metered: boolean
  /** The monthly traffic budget of the whole site. The month begins on `day`. */
  readonly budget?: { readonly bytes: number; readonly day: number } | undefined
  /** The port to which remote operators connect, or 0 if they cannot connect. */
  readonly operatorPort: number
  /** The ports on which the peer listens only some of the time. `last` is the end of a range of ports. */
  readonly ownPorts?: readonly {
    readonly protocol: 'tcp' | 'udp'
    readonly port: number
    readonly last?: number
  }[]
  /** Which sites may use exec, console and logs on the guests of this host (node/toolkit/closed-guests.ts). */
  readonly guestAccess: 'mesh' | 'site'
  /** The public keys that may sign commands from outside this site, sorted (protocols/signatures.ts). */
  readonly signers?: readonly string[]
  /** The status endpoint. `url` is empty when it is off. */
  readonly http: {
    readonly url: string
    readonly tokens: TokenRule
    /** Returns a description of the endpoint's current problem, or an empty string if it works. */
    problem(): string
  }
}

export type AlertLimits = {
  readonly diskFullDays: number
  readonly vmStarts: number
  readonly lostMinutes: number
  readonly clockMinutes: number
}

/** `http.tokens` of the configuration: whether the status endpoint asks for a viewer token. */
export type TokenRule = 'required' | 'off'

/** A web service that takes alerts, by its key in the configuration. */
export type Service = 'webhook' | 'slack' | 'discord' | 'ntfy' | 'gotify'
