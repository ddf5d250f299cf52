/** Names of pools, the folders of a host for disks and chunks (docs/guides/pools.md). */
export const POOL_NAME = /^[a-z0-9]([a-z0-9-]{0,30}[a-z0-9])?$/
/** The data folder. */
export const DEFAULT_POOL = 'default'
/** Why a pool is away whose folder was made before its disk was mounted. Peers compare this text. */
export const POOL_COVERED = 'is hidden under a disk that was mounted over it'
