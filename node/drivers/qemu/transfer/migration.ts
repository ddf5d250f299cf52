/**
 * QEMU's migration of one guest, as its source sees it:
 *
 *   setup ──▶ active ──▶ pre-switchover (the guest is paused) ──migrate-continue──▶ device ──▶ completed (`postmigrate`)
 *     └─────────┴──────────────────┴── a failure, or migrate_cancel: the guest runs on ──┘
 *
 * Only `cont` leads out of `postmigrate`. A guest that was paused ends there as well: when its migration completes, and with QEMU 7.2
 * also when it fails from `pre-switchover` on.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { z } from 'zod'
import { GodwitError } from '../../../../protocols/errors.ts'
import type { Qmp } from '../qmp.ts'

/** QEMU first finishes a write to its socket, then takes the disks back. */
const CANCEL_MS = 30_000
const POLL_MS = 5

const RUNNING = new Set(['setup', 'active', 'pre-switchover', 'device', 'cancelling'])

const ram = z.object({ transferred: z.number(), remaining: z.number(), 'dirty-sync-count': z.number() })
const migrationSchema = z.object({
  status: z.string().default('none'),
  ram: ram.optional(),
  'cpu-throttle-percentage': z.number().default(0),
  'error-desc': z.string().optional(),
})
export type Migration = z.infer<typeof migrationSchema>

export const migrationOf = async (qmp: Qmp): Promise<Migration> =>
  migrationSchema.parse(await qmp.execute('query-migrate'))

/** Ends a migration that has not completed. When this resolves the guest is as before, or in `postmigrate`. */
export async function cancelMigration(qmp: Qmp): Promise<void> {
  const isRunning = async (): Promise<boolean> => RUNNING.has((await migrationOf(qmp)).status)
  if (await isRunning()) await qmp.execute('migrate_cancel')
  // QEMU reports the end of a migration before it has put the guest into its next state.
  const deadline = performance.now() + CANCEL_MS
  while ((await isRunning()) || (await statusOf(qmp)) === 'finish-migrate') {
    if (performance.now() > deadline)
      throw new GodwitError({ code: 'TIMEOUT', what: 'the end of a migration', afterMs: CANCEL_MS })
    await sleep(POLL_MS)
  }
}

/** With more patience than `statusOf` of run-state.ts: QEMU takes the disks back under its global lock. */
const statusOf = async (qmp: Qmp): Promise<string> =>
  z.object({ status: z.string() }).parse(await qmp.execute('query-status')).status

/** QEMU reports each state of a migration once. */
export async function setCapabilities(qmp: Qmp, names: readonly string[], state = true): Promise<void> {
  const capabilities = names.map((capability) => ({ capability, state }))
  await qmp.execute('migrate-set-capabilities', { capabilities })
}
