/**
 * The record that a host stores for a VM that it has restarted for failing health checks, so that a restart of the peer
 * does not reset the limit on restarts.
 */
import { codec } from '../protocols/codec.ts'
import { vmId } from '../protocols/ids.ts'
import { integer, known, record } from '../protocols/shape.ts'

/** The codec of the record `health/<vm>`. Its fields are those of node/features/vms/health/rules.ts. */
export const healthNote = codec(
  'health note',
  record({
    vm: vmId,
    guest: integer(0, 2 ** 32),
    restarts: integer(0, 2 ** 32),
    phase: known('watching', 'ending', 'given-up'),
  }),
)
