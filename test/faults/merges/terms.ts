/** What life.ts is told, and what it tells. */
import { DATABASE_REOPEN_BYTES } from '../../../protocols/limits.ts'
import type { Write } from '../../node/drivers/qemu/held-host.ts'
import { vmNumber } from '../../node/drivers/qemu/machines.ts'

export const VM = vmNumber(1)
export const GUEST_MIB = 36
/**
 * A file that takes room from the start, and is deleted when a full disk gets room again. The disks are so tight that
 * they would otherwise lack the room to open a database whose write has failed.
 */
export const BALLAST = { name: 'ballast', mib: DATABASE_REOPEN_BYTES / 1024 ** 2 }

export type Order = {
  readonly folder: string
  readonly scratch: string
  /** `made`: its base is written out of the room of its chunks. `merged`: the folder of an earlier version shrinks, and it is merged twice. */
  readonly life: 'made' | 'merged'
  readonly image: string
  readonly kept: readonly string[]
  readonly fault: 'power' | 'full'
  /** The step before which it strikes; 0 for none. */
  readonly at: number
  readonly seed: number
}

export type Fact = {
  readonly begun?: readonly Write[]
  readonly flushed?: true
  readonly capturing?: true
  readonly point?: string
  readonly merges?: number
  readonly struck?: true
  readonly steps?: number
}
