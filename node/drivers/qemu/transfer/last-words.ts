/**
 * Finds out why a QEMU has exited during a transfer. QEMU reports the reason only on stderr, which its parent process
 * (the keeper) logs.
 */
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

/**
 * The time to wait for the QMP socket to close after another socket has. An exiting QEMU closes its sockets one by one,
 * and frees its memory in between.
 */
const CLOSE_MS = 1_000
/** The time to wait for QEMU's parent process (the keeper) to write QEMU's exit status. */
const EXIT_MS = 3_000

/** Returns the error for a transfer whose QEMU has exited, with QEMU's last messages. */
export async function endOf(guest: Guest, side: Side): Promise<GodwitError> {
  await Promise.race([guest.ended, idle(EXIT_MS)])
  const { folder, record } = guest
  const [log, status] = await Promise.all([
    messages(folder).catch(() => []),
    readExit(folder).catch(() => undefined),
  ])
  return qemuFailure(record.name, lastWords(side, log, status))
}

/**
 * Returns the root cause of a failed transfer. That is `thrown`, unless `thrown` only follows from QEMU's exit, as a
 * closed socket does.
 */
export async function causeOf(thrown: unknown, guest: Guest, qmp: Qmp, side: Side): Promise<unknown> {
  if (!['HYPERVISOR', 'IO', 'INTERNAL'].includes(failureOf(thrown).code)) return thrown
  const hasEnded = await Promise.race([
    qmp.closed.then(() => true),
    // The source's QEMU survives every failed migration, so a query shows whether it lives. The destination's QEMU may
    // still answer while it exits, so it is given time.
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
 * Describes QEMU's exit with its last log lines, up to three if they fit. The earlier lines often have the cause, while
 * the last says only "load of migration failed".
 *
 * @param status The exit status as a shell reports it.
 */
export function lastWords(side: Side, log: readonly string[], status: number | undefined): string {
  const lines = log
    .filter((line) => line !== '' && !line.includes('warning:'))
    .map((line) => line.replace(LINE_PREFIX, ''))
  const signal = Object.entries(constants.signals).find(([, number]) => 128 + number === status)?.[0]
  const head = `QEMU at the ${side} ${signal === undefined ? 'has ended' : `was ended by ${signal}`}`
  const told = (count: number): string => `${head}: ${lines.slice(-count).join('; ')}`
  // A killed QEMU prints nothing, so any log lines are from earlier attempts.
  if (lines.length === 0 || signal === 'SIGKILL') return head
  return told([3, 2].find((count) => told(count).length <= WHY_CHARS_MAX) ?? 1).slice(0, WHY_CHARS_MAX)
}
