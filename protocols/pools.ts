/** Names of pools, the folders of a host for disks and chunks (docs/guides/pools.md). */
import { because } from './causes.ts'
export const POOL_NAME = /^[a-z0-9]([a-z0-9-]{0,30}[a-z0-9])?$/
/** The name of the pool that is the peer's data folder. */
export const DEFAULT_POOL = 'default'
/** The reason why a pool is unavailable if its folder was made before its disk was mounted. */
export const POOL_COVERED = because('pool-covered', 'is hidden under a disk that was mounted over it')
