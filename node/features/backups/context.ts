/** What this feature sees of its peer. It may import only the features that it names here. */
import type { HandlersOf } from '../../toolkit/context.ts'
import type { Context as OfPoints } from '../points/context.ts'
import type { Context as OfVms } from '../vms/context.ts'
import type { BackupTurns } from './backup-turns.ts'

export type Context = OfPoints &
  OfVms & {
    readonly backupTurns: BackupTurns
  }
export type Handlers = HandlersOf<Context>
