/**
 * Defines the parts of the peer that the backups feature can use. The feature may import only the features that are
 * named here.
 *
 * Other features may import: drill-watch.ts, drill.ts, finding-reports.ts, pings.ts, repository.ts, restore-plan.ts,
 * site-images.ts.
 */
import type { HandlersOf } from '../../toolkit/context.ts'
import type { Context as OfEarlyStarts } from '../early-starts/context.ts'
import type { Context as OfPoints } from '../points/context.ts'
import type { Context as OfVms } from '../vms/context.ts'
import type { BackupTurns } from './backup-turns.ts'
import type { BackupFindings } from './findings.ts'

export type Context = OfEarlyStarts &
  OfPoints &
  OfVms & {
    readonly backupTurns: BackupTurns
    readonly findings: BackupFindings
  }
export type Handlers = HandlersOf<Context>
