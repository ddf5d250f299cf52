/** Names of pools, the folders of a host for disks and chunks (docs/guides/pools.md). */
import { because } from './causes.ts'
export const POOL_NAME = /^[a-z0-9]([a-z0-9-]{0,30}[a-z0-9])?$/
/** The name of the pool that is the peer's data folder. */
export const DEFAULT_POOL = 'default'
/** The reason why a pool is unavailable if its folder was made before its disk was mounted. */
export const POOL_COVERED = because('pool-covered', 'is hidden under a disk that was mounted over it')

/** What Godwit needs of a pool's file system, and what follows if that is lacking. The keys are sent to other peers. */
const LACKS = {
  locks: 'Without file locks, no VM starts there. NFS 3 needs its lock service, or the mount option nolock.',
  'hard-links':
    'Without hard links, the overlays of its disks are never merged, so overwritten data keeps its space, and QEMU runs as root.',
  'sparse-files': 'Without sparse files, each disk takes its full size at once.',
  'hole-punching':
    "Without hole punching, a guest's TRIM frees no space, and a merge needs as much free space as its overlay has data. NFS has it from version 4.2 on.",
  owners:
    'Without the right to change the owners of files, QEMU runs as root instead of as a user of its own. NFS needs the export option no_root_squash.',
} as const

export type PoolNeed = keyof typeof LACKS
export const POOL_NEEDS = Object.keys(LACKS) as PoolNeed[]

/** Returns the consequence of each lack as sentences. A lack that only a later version knows is just named. */
export const describeLacks = (lacks: readonly string[]): string =>
  lacks.map((lack) => (Object.hasOwn(LACKS, lack) ? LACKS[lack as PoolNeed] : `It lacks ${lack}.`)).join(' ')
