/**
 * The ports are the interfaces through which a peer reaches the outside world. They are real in open-ports.ts, and
 * simulated in simulator/host.ts.
 */
import type { Backups } from '../storage/backup/backups.ts'
import type { Blocks } from '../migration/block-dedup/bases.ts'
import type { Gateway } from '../migration/torrent/gateway.ts'
import type { Broadcast } from '../protocols/broadcast.ts'
import type { Clock, Dice } from '../protocols/clock.ts'
import type { Directory } from '../protocols/directory.ts'
import type { Strangers } from '../protocols/successor/messages.ts'
import type { Meter } from '../protocols/traffic.ts'
import type { Transport } from '../protocols/transport.ts'
import type { ChunkStore, ManifestStore } from '../storage/images/chunk-store.ts'
import type { Journal, JournalCopies } from '../storage/journal.ts'
import type { HistoryStore } from '../storage/history-store.ts'
import type { Store } from '../storage/store.ts'
import type { PlacementProgram } from './placement/policy/program.ts'
import type { AlertTarget } from './observation/alerts/target.ts'
import type { Spans } from './observation/traces/spans.ts'
import type { MarkPort } from './cluster/data-folder/binding.ts'
import type { EventLog } from './base/events/event-log.ts'
import type { GuestAccess } from './drivers/guest-access/guest-access.ts'
import type { SnapshotFiles } from './cluster/data-folder/snapshot-files.ts'
import type { ImageFiles } from './drivers/image-files.ts'
import type { Vitals } from './observation/counters.ts'
import type { HostFacts } from './observation/history/host-facts.ts'
import type { JoinListener } from './drivers/network/join-listener.ts'
import type { TunnelDevices } from './drivers/network/tunnel-devices.ts'
import type { Routers } from './drivers/network/router.ts'
import type { UserDataFiles } from './vm/user-data/user-data-files.ts'
import type { Drivers } from './drivers/drivers.ts'
import type { PowerSwitch } from './drivers/power/power-switch.ts'
import type { Done } from '../protocols/outcome.ts'
import type { SealingKeys } from './reconcile/host-secrets.ts'
import type { BugMark } from './base/events/bugs.ts'
import type { Upgrades } from './drivers/upgrades.ts'

/** A function that loads a module, written as `() => import(path)`. */
export type Module<T> = () => PromiseLike<T>

export type Ports = {
  readonly clock: Clock
  readonly dice: Dice
  /** Loads code that not every peer needs. */
  readonly load: <T>(module: Module<T>, done: Done<T>) => void
  /** The id of the machine's current boot. */
  readonly boot: string
  /** The bug that has ended an earlier process of this peer. */
  readonly crash?: BugMark | undefined
  readonly transport: Transport
  readonly broadcast: Broadcast
  readonly directory: Directory
  /** Counts the traffic with other peers. It is absent if the peer has no network. */
  readonly meter?: Meter
  /** The listener for joining peers, which is open while a join token of this peer is valid. */
  readonly joinListener: JoinListener
  /** Calls the addresses of lost peers, to find a successor. It is absent if the peer has no network. */
  readonly strangers?: Strangers
  readonly tunnels: TunnelDevices
  readonly store: Store
  /** The store of the load history. If it is absent, no history is kept. */
  readonly loadHistory?: HistoryStore
  readonly outside: MarkPort
  /** Writes events to the process's log and to the journal. */
  readonly events: EventLog
  readonly journal: Journal
  /** The copies of other peers' journals. Without this port, the peer neither stores nor sends journal copies. */
  readonly copies?: JournalCopies
  readonly chunks: ChunkStore
  readonly manifests: ManifestStore
  /** The lists of the hashes of each image's blocks; without them images are fetched in whole chunks only. */
  readonly blocks?: Blocks
  readonly images: ImageFiles
  readonly gateway: Gateway
  /** The backup repositories: folders and buckets outside the mesh. */
  readonly backups?: Backups
  readonly drivers: Drivers
  /** Access to the guests of this host, such as to their consoles. */
  readonly guestAccess: GuestAccess
  readonly routers: Routers
  readonly userData: UserDataFiles
  readonly snapshots: SnapshotFiles
  readonly host: HostFacts
  readonly power: PowerSwitch
  readonly vitals: () => Vitals
  /** Begins to measure how slow this host's CPU is, and returns the function that gives the result (node/base/slowness.ts). */
  readonly watchSlowness: () => () => number
  /** Collects the facts about this host and process for a bug report, as texts by file name. They contain no secrets. */
  readonly diagnose?: (profileMs: number, done: Done<Record<string, string>>) => void
  /** Reads this host's configuration file as it is now, in base64. It is absent if the peer was started without one. */
  readonly readConfig?: (done: Done<string>) => void
  /** The targets to which alerts are sent; absent if the configuration names none. */
  readonly alertTargets?: readonly AlertTarget[]
  /** Requests a URL with GET, and fails unless the server accepts that in time. The failure contains no part of the URL. */
  readonly callUrl: (url: string, done: Done<void>) => void
  /** Makes trace spans. It is absent if the configuration has no `traces.endpoint`. */
  readonly spans?: Spans
  /** Runs the administrator's placement program. It is absent if the configuration has no `placement.command`. */
  readonly placementProgram?: PlacementProgram
  /**
   * Upgrades Godwit on this host. It is absent if the configuration has no `upgrade.signers`, or the peer is not from
   * the Debian package.
   */
  readonly upgrades?: Upgrades | undefined
  /**
   * `make` returns a fresh secret of 32 bytes, and `hash` a secret's SHA-256 in hex. `keys` gives the sealing keys, and
   * loads its code at the first use.
   */
  readonly secrets: {
    make(): Uint8Array
    hash(secret: Uint8Array): string
    keys(done: Done<SealingKeys>): void
  }
}
