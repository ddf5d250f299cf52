/**
 * Reads the key `pool` of a spec, which names the host's folder that holds all of a VM's disks
 * (node/drivers/common/pools.ts).
 */
import { DEFAULT_POOL } from '../../protocols/pools.ts'
import { specOf } from './spec/stored-spec.ts'

/** Returns the name of a VM's pool, or undefined if its disks are in the data folder. */
export function poolIn(stored: { readonly spec: string } | undefined): string | undefined {
  const pool = stored && specOf(stored).pool
  return pool === DEFAULT_POOL ? undefined : pool
}
