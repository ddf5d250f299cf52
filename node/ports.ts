/** All of the world that a peer touches: real in open-ports.ts, simulated in simulator/host.ts. */
import type { Backups } from '../storage/backup/backups.ts'
import type { Blocks } from '../migration/block-dedup/bases.ts'
import type { Gateway } from '../migration/torrent/gateway.ts'
import type { Broadcast } from '../protocols/broadcast.ts'
import type { Clock, Dice } from '../protocols/clock.ts'
import type { Directory } from '../protocols/directory.ts'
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
import type { UserDataFiles } from './vm/user-data-files.ts'
import type { Drivers } from './drivers/drivers.ts'
import type { PowerSwitch } from './drivers/power/power-switch.ts'
import type { Done } from '../protocols/outcome.ts'
import type { SealingKeys } from './reconcile/host-secrets.ts'
import type { BugMark } from './base/events/bugs.ts'
import type { Upgrades } from './drivers/upgrades.ts'

/** `() => import(path)`. */
export type Module<T> = () => PromiseLike<T>

export type Ports = {
  readonly clock: Clock
  readonly dice: Dice
  /** Loads code that not every peer needs. */
  readonly load: <T>(module: Module<T>, done: Done<T>) => void
  /** Id of this boot of the machine. */
  readonly boot: string
  /** The bug that has ended an earlier process of this peer. */
  readonly crash?: BugMark | undefined
  readonly transport: Transport
  readonly broadcast: Broadcast
  readonly directory: Directory
  /** Absent without a network. */
  readonly meter?: Meter
  /** Open while a join token of this peer is valid. */
  readonly joinListener: JoinListener
  readonly tunnels: TunnelDevices
  readonly store: Store
  /** Without it no history of load is kept. */
  readonly loadHistory?: HistoryStore
  readonly outside: MarkPort
  /** Writes to the log and to the journal. */
  readonly events: EventLog
  readonly journal: Journal
  /** Journals of other peers; without it this peer keeps none, and sends none. */
  readonly copies?: JournalCopies
  readonly chunks: ChunkStore
  readonly manifests: ManifestStore
  /** Block lists of images; without them images are fetched in whole chunks only. */
  readonly blocks?: Blocks
  readonly images: ImageFiles
  readonly gateway: Gateway
  /** Folders and buckets outside the mesh. */
  readonly backups?: Backups
  readonly drivers: Drivers
  /** The ways into the guests of this host. */
  readonly guestAccess: GuestAccess
  readonly routers: Routers
  readonly userData: UserDataFiles
  readonly snapshots: SnapshotFiles
  readonly host: HostFacts
  readonly power: PowerSwitch
  readonly vitals: () => Vitals
  /** Begins to measure how slow this host's CPU is, and returns the function that gives the result (node/base/slowness.ts). */
  readonly watchSlowness: () => () => number
  /** What a bug report needs of this host and this process, as texts by the names of their files. It has no secrets. */
  readonly diagnose?: (profileMs: number, done: Done<Record<string, string>>) => void
  /** Where alerts are sent. Absent: the configuration names no webhook and no program. */
  readonly alertTargets?: readonly AlertTarget[]
  /** Absent: the configuration has no `traces.endpoint`. */
  readonly spans?: Spans
  /** Absent: the configuration has no `placement.command`. */
  readonly placementProgram?: PlacementProgram
  /** Absent: the configuration has no `upgrade.signers`, or the peer is not of the Debian package. */
  readonly upgrades?: Upgrades | undefined
  /** A fresh secret of 32 bytes, and the SHA-256 of one in hex. The code of `keys` is loaded at its first use. */
  readonly secrets: {
    make(): Uint8Array
    hash(secret: Uint8Array): string
    keys(done: Done<SealingKeys>): void
  }
}
