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
  /** For images; undefined: the disk alone bounds them. */
  readonly quota?: Quota | undefined
  /** `store.pool` */
  readonly storePool?: string
  /** `uplink`: peers that share one fail together; empty: the site's. */
  readonly raft: { readonly noVote: boolean; readonly uplink: string; readonly levelMax?: number | undefined }
  /** Default address for published images; empty: none. */
  readonly torrentListen: string
  /** Undefined when the configuration names no target. */
  readonly alerts?: AlertLimits | undefined
  /** Of bulk transfers. */
  readonly limits: Limits
  /** What this peer says of its site. The site is metered if any of its peers says so (state/mesh-index.ts). */
  readonly metered: boolean
  /** For the whole site in a month, which begins on `day`. */
  readonly budget?: { readonly bytes: number; readonly day: number } | undefined
  /** At which operators at other machines connect; 0: they cannot. */
  readonly operatorPort: number
  /** On which the peer listens only at times. `last`: of a range. */
  readonly ownPorts?: readonly {
    readonly protocol: 'tcp' | 'udp'
    readonly port: number
    readonly last?: number
  }[]
  /** Which sites may use exec, console and logs on the guests of this host (node/toolkit/closed-guests.ts). */
  readonly guestAccess: 'mesh' | 'site'
  /** Their public keys, sorted (protocols/signatures.ts). */
  readonly signers?: readonly string[]
  /** The status endpoint. `url` is empty when it is off. */
  readonly http: {
    readonly url: string
    readonly tokens: TokenRule
    /** What is wrong with it; empty: nothing. */
    problem(): string
  }
}

export type AlertLimits = {
  readonly diskFullDays: number
  readonly vmStarts: number
  readonly lostMinutes: number
  readonly clockMinutes: number
}

/** `http.tokens` of the configuration: `auto` asks for a token once the mesh has had one. */
export type TokenRule = 'auto' | 'required' | 'off'

/** A web service that takes alerts, by its key in the configuration. */
export type Service = 'webhook' | 'slack' | 'discord' | 'ntfy' | 'gotify'
