/** The key `pool` of a spec: the folder of its host that has all of a VM's disks (node/drivers/common/pools.ts). */
import { DEFAULT_POOL } from '../../protocols/pools.ts'
import { specOf } from './stored-spec.ts'

/** Undefined for the data folder. */
export function poolIn(stored: { readonly spec: string } | undefined): string | undefined {
  const pool = stored && specOf(stored).pool
  return pool === DEFAULT_POOL ? undefined : pool
}
