/** The stored form of what a lost host leaves to its heir (estates.ts). */
import { name, peerId, siteId, ulid, vmId } from '../../protocols/ids.ts'
import { LEFT_BEHIND_MAX, NETWORKS_MAX, PEERS_MAX, REMOVED_MAX } from '../../protocols/limits.ts'
import {
  boolean,
  dictionary,
  integer,
  list,
  type Of,
  oneOf,
  optional,
  record,
  type RecordOf,
  text,
} from '../../protocols/shape.ts'
import { entry } from './network-entries.ts'

export const willFields = {
  hasAlerts: optional(boolean),
  /** Whether it calls a monitor after backups. */
  hasPings: optional(boolean),
  /** The digest of the networks and the recipients for which the host has last sealed its secrets. */
  sealedFor: optional(text(16)),
  /** The envelope of the host's WireGuard keys, by the ids of their networks. */
  laptopKeys: optional(text(16_384)),
}
export type Will = RecordOf<typeof willFields>

const estate = record({
  /** What the host has declared about itself while it ran. */
  will: record(willFields),
  parked: optional(dictionary(entry, NETWORKS_MAX)),
  heir: optional(peerId),
  /** The networks whose keys the heir has taken. */
  passed: optional(list(ulid, NETWORKS_MAX)),
})
export const estates = dictionary(estate, PEERS_MAX + REMOVED_MAX)

const assetFields = {
  kind: oneOf('port', 'route', 'laptop', 'folder', 'device', 'alerts', 'ping'),
  name: text(256, 0),
  /** The name of its network, VM or host. */
  of: name,
  vm: optional(vmId),
  /** Where a port leads, as NAME:PORT. */
  target: optional(text(80)),
}
/** Something of a host that no replica holds. */
export const asset = record(assetFields)
export type Asset = Of<typeof asset>

/** The assets that have not followed their VMs, the newest first. `site` has lost them, and `to` lacks them. */
export const leftBehind = list(
  record({ ...assetFields, site: siteId, to: siteId, atMs: integer(0, 2 ** 48) }),
  LEFT_BEHIND_MAX,
)
export type LeftBehind = Of<typeof leftBehind>[number]
