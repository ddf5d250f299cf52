/** Why a QEMU has ended during a transfer. It tells that only on its standard error, which its keeper logs. */
import { setTimeout as sleep } from 'node:timers/promises'
import { constants } from 'node:os'
import { failureOf, type GodwitError } from '../../../../protocols/errors.ts'
import { qemuFailure, WHY_CHARS_MAX } from '../../common/failures.ts'
import type { Guest } from '../guest.ts'
import { messages } from '../../common/keeper.ts'
import { readExit } from '../../common/machine-folder.ts'
import type { Qmp } from '../qmp.ts'
import { LINE_PREFIX } from '../start-messages.ts'
import { idle } from '../../common/waits.ts'

export type Side = 'source' | 'destination'

/** A QEMU that ends closes its sockets one after the other, and frees its memory in between. */
const CLOSE_MS = 1_000
/** Until its keeper has written the exit status. */
const EXIT_MS = 3_000

/** The failure of a transfer whose QEMU has ended. */
export async function endOf(guest: Guest, side: Side): Promise<GodwitError> {
  await Promise.race([guest.ended, idle(EXIT_MS)])
  const { folder, record } = guest
  const [log, status] = await Promise.all([
    messages(folder).catch(() => []),
    readExit(folder).catch(() => undefined),
  ])
  return qemuFailure(record.name, lastWords(side, log, status))
}

/** `thrown`, unless it only follows from the end of QEMU, as that of a closed socket does. */
export async function causeOf(thrown: unknown, guest: Guest, qmp: Qmp, side: Side): Promise<unknown> {
  if (!['HYPERVISOR', 'IO', 'INTERNAL'].includes(failureOf(thrown).code)) return thrown
  const hasEnded = await Promise.race([
    qmp.closed.then(() => true),
    // The source's QEMU outlives every failure of a migration. The destination's may still answer on its way out.
    side === 'source'
      ? qmp.execute('query-status').then(
          () => false,
          () => false,
        )
      : sleep(CLOSE_MS, false),
  ])
  return hasEnded ? endOf(guest, side) : thrown
}

/**
 * QEMU's last line, after those before it if there is room: they often have the cause, and the last one only "load of migration failed".
 *
 * @param status As a shell counts it.
 */
export function lastWords(side: Side, log: readonly string[], status: number | undefined): string {
  const lines = log
    .filter((line) => line !== '' && !line.includes('warning:'))
    .map((line) => line.replace(LINE_PREFIX, ''))
  const signal = Object.entries(constants.signals).find(([, number]) => 128 + number === status)?.[0]
  const head = `QEMU at the ${side} ${signal === undefined ? 'has ended' : `was ended by ${signal}`}`
  const told = (count: number): string => `${head}: ${lines.slice(-count).join('; ')}`
  // A QEMU that is killed says nothing: its lines are those of earlier attempts.
  if (lines.length === 0 || signal === 'SIGKILL') return head
  return told([3, 2].find((count) => told(count).length <= WHY_CHARS_MAX) ?? 1).slice(0, WHY_CHARS_MAX)
}
