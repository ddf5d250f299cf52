/**
 * The replacement of a dead host by a spare box, in the mesh's log (node/features/failover/spares/).
 *
 *   token-create ─▶ waiting ──admit: the host is removed, the spare has its name──▶ joined ──its VMs are back──▶ spare-end
 *                      └──the host answers, or the token ends──▶ spare-end, which revokes the token
 *
 * A host that joins a site without hosts on a plain token has such a record too, from `joined` on. It takes over the
 * site's log, and no VM.
 */
import { EARLY_STARTS, SAFE_DEFAULTS, WAYS_BACK } from '../../protocols/features.ts'
import { name, peerId, ulid, vmId } from '../../protocols/ids.ts'
import {
  DROPPED_VMS_MAX,
  FLEET_COUNT_MAX,
  FLEETS_MAX,
  LABELS_MAX,
  SITE_VMS_MAX,
  SITES_MAX,
  SPARES_MAX,
} from '../../protocols/limits.ts'
import {
  boolean,
  dictionary,
  integer,
  list,
  type Of,
  optional,
  record,
  since,
  text,
} from '../../protocols/shape.ts'
import { generation } from './recovery.ts'

const namedVm = record({ id: vmId, name })
export type NamedVm = Of<typeof namedVm>
/** A dropped VM with the names of its site and of its replaced host. */
export type DroppedVm = NamedVm & { readonly site: string; readonly host: string; readonly atMs: number }
const namedVms = list(namedVm, DROPPED_VMS_MAX)

/** The VMs that were in no log when the replacement of their host ended, and the time of that end. */
export const dropped = since(SAFE_DEFAULTS, optional(record({ vms: namedVms, atMs: integer(0, 2 ** 48) })))

export const spareFields = {
  host: peerId,
  /** The labels of the dead host, which the spare inherits. */
  labels: dictionary(text(63, 0), LABELS_MAX),
  /** The number of the dead host's VMs. */
  vms: integer(0, 2 ** 20),
  /** The VMs of which no data is left, and which their fleets will recreate. The operator has agreed to that. */
  anew: list(vmId, FLEETS_MAX * FLEET_COUNT_MAX),
  /**
   * Set if no peer has a copy of the site's log. The site then starts with an empty log, and these VMs come back from
   * their replicas as new VMs.
   */
  forks: since(WAYS_BACK, optional(list(vmId, SITE_VMS_MAX))),
  /** Whether the VMs start while their disks are still being downloaded. */
  early: since(EARLY_STARTS, optional(boolean)),
  /** The other sites whose witness the dead host was. The spare takes its place there too. */
  witnessOf: since(SAFE_DEFAULTS, optional(list(name, SITES_MAX))),
  /** The dead host's VMs, and the newest copy of the site's log, at the time when the spare was ordered. */
  expected: since(SAFE_DEFAULTS, optional(record({ vms: namedVms, generation, index: integer(0, 2 ** 52) }))),
}

/**
 * The record of a dead host's replacement by a spare host. `id` is the id of its join token, and `peer` is the spare,
 * once it has joined.
 */
const spare = record({
  id: ulid,
  ...spareFields,
  peer: optional(peerId),
  /** Whether the peer has joined with a plain token. `host` is then the site's founder. */
  isPlain: since(WAYS_BACK, optional(boolean)),
})
export type Spare = Of<typeof spare>
export const spares = dictionary(spare, SPARES_MAX)

/** Returns the dead hosts whose spares have joined, and are still bringing their VMs back. */
export const hostsBeingReplaced = (mesh: {
  readonly spares?: Readonly<Record<string, Spare>> | undefined
}): string[] =>
  Object.values(mesh.spares ?? {}).flatMap(({ host, isPlain, peer }) =>
    peer === undefined || isPlain ? [] : host,
  )
