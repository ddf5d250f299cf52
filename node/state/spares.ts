/**
 * The replacement of a dead host by a spare box, in the mesh's log (node/features/failover/spares/).
 *
 *   token-create ─▶ waiting ──admit: the host is removed, the spare has its name──▶ joined ──its VMs are back──▶ spare-end
 *                      └──the host answers, or the token ends──▶ spare-end, which revokes the token
 */
import { peerId, ulid, vmId } from '../../protocols/ids.ts'
import { FLEET_COUNT_MAX, FLEETS_MAX, LABELS_MAX, SPARES_MAX } from '../../protocols/limits.ts'
import { dictionary, integer, list, type Of, optional, record, text } from '../../protocols/shape.ts'

export const spareFields = {
  host: peerId,
  /** Of the host, for the spare. */
  labels: dictionary(text(63, 0), LABELS_MAX),
  /** How many VMs it has. */
  vms: integer(0, 2 ** 20),
  /** Those of which nothing is left, and which their fleets make again. The operator has agreed to that. */
  anew: list(vmId, FLEETS_MAX * FLEET_COUNT_MAX),
}

/** `id`: of its token. `peer`: the spare, once it has joined. */
const spare = record({ id: ulid, ...spareFields, peer: optional(peerId) })
export type Spare = Of<typeof spare>
export const spares = dictionary(spare, SPARES_MAX)
