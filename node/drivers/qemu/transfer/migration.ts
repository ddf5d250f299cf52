/**
 * Queries, configures and cancels QEMU's migration of one guest. The source sees these states:
 *
 *   setup ──▶ active ──▶ pre-switchover (the guest is paused) ──migrate-continue──▶ device ──▶ completed (`postmigrate`)
 *     └─────────┴──────────────────┴── a failure, or migrate_cancel: the guest runs on ──┘
 *
 * Only `cont` leads out of `postmigrate`. A guest that was paused ends there as well: when its migration completes, and
 * with QEMU 7.2 also when it fails from `pre-switchover` on.
 */
import { z } from 'zod'
import type { Qmp } from '../qmp.ts'
import { statusOf } from '../run-state.ts'
import { waitFor } from '../../common/waits.ts'

/** The timeout for cancelling a migration. QEMU first finishes a write to its socket, then reactivates the disks. */
const CANCEL_MS = 30_000

const RUNNING = new Set(['setup', 'active', 'pre-switchover', 'device', 'cancelling'])

const ram = z.object({
  transferred: z.number(),
  remaining: z.number(),
  'normal-bytes': z.number(),
  'dirty-sync-count': z.number(),
})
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
  await cutMigration(qmp)
  const isRunning = async (): Promise<boolean> => RUNNING.has((await migrationOf(qmp)).status)
  if (await isRunning()) await qmp.execute('migrate_cancel')
  // QEMU reports the end of a migration before it has put the guest into its next state.
  await waitFor(
    'the end of a migration',
    CANCEL_MS,
    async () => !(await isRunning()) && (await statusOf(qmp)) !== 'finish-migrate',
  )
}

/**
 * Closes the connections of any running migration. This works even while QEMU is blocked on such a connection and
 * answers no other command.
 */
export const cutMigration = (qmp: Qmp): Promise<unknown> =>
  qmp.executeAtOnce('yank', { instances: [{ type: 'migration' }] }).catch(() => {})

/**
 * Turns off multifd and TLS for a migration over a local socket. QEMU keeps these settings from an earlier direct
 * migration (direct-stream.ts).
 */
export async function usePlainStream(qmp: Qmp): Promise<void> {
  await setCapabilities(qmp, ['multifd'], false)
  await qmp.execute('migrate-set-parameters', { 'tls-creds': '' })
}

/** Turns migration capabilities on or off. With the capability `events`, QEMU reports each state of a migration once. */
export async function setCapabilities(qmp: Qmp, names: readonly string[], state = true): Promise<void> {
  const capabilities = names.map((capability) => ({ capability, state }))
  await qmp.execute('migrate-set-capabilities', { capabilities })
}
