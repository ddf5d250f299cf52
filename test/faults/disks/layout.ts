/**
 * The hosts of a run, and the two tiers of thresholds.
 *
 * Two hosts form the site that has the VMs. The third is their witness at another site, holds replicas, and has VMs as visitors. Each
 * host has one loop device for its data folder and one for a pool. Every run has ext4, XFS and Btrfs, and a plain store, an encrypted
 * one and one in a pool. The seed decides which host has which.
 */
import { FILE_SYSTEMS, type FileSystem } from './drive.ts'

export type Tier = {
  /** Keys of `store` in the configuration. */
  readonly settings: Readonly<Record<string, string>>
  /** So much a guest writes to cause a merge. The sizes of images and disks are multiples of it. */
  readonly mergeMiB: number
  readonly driveMiB: number
  /** The share of the steps that are to begin during a merge. */
  readonly mergingShare: number
}

export const TIERS = {
  lowered: {
    settings: { mergeAfter: '4MiB', mergeStep: '2MiB' },
    mergeMiB: 4,
    driveMiB: 1_024,
    mergingShare: 0.6,
  },
  shipped: { settings: {}, mergeMiB: 32, driveMiB: 4_096, mergingShare: 0.5 },
} as const satisfies Record<string, Tier>

const STORES = ['plain', 'in its pool', 'encrypted'] as const

export type HostPlan = {
  readonly name: string
  readonly site: string
  readonly fileSystems: { readonly default: FileSystem; readonly bulk: FileSystem }
  /** Whether the pool `bulk` is on a NAS (nas-drive.ts). */
  readonly hasNas: boolean
  readonly store: (typeof STORES)[number]
  readonly checkout: string
}

/** The VMs live at the harbour. The host on the hill is its witness, holds replicas, and has VMs as visitors. */
export const SITES = { quay: 'harbour', heron: 'harbour', mast: 'hill' } as const
/** With `--third-site` this host gives the mesh a majority without the harbour. */
const THIRD_SITE = { buoy: 'vale' } as const

/**
 * Every run without a NAS has all three file systems at the harbour, and all three kinds of store in the mesh. Nine seeds in a row give each store
 * each file system.
 */
export function layoutOf(
  seed: number,
  checkoutOf: (host: string) => string,
  hasNas = false,
  hasThirdSite = false,
): HostPlan[] {
  const nth = <T>(items: readonly T[], index: number): T => items[index % items.length] as T
  // The kernel of a run with a NAS cannot shut Btrfs down, as a power cut has to.
  const local = FILE_SYSTEMS.filter((name) => !hasNas || name !== 'btrfs')
  return Object.entries({ ...SITES, ...(hasThirdSite && THIRD_SITE) }).map(([name, site], index) => ({
    name,
    site,
    fileSystems: { default: nth(local, seed + index), bulk: hasNas ? 'ext4' : nth(local, seed + index + 1) },
    hasNas,
    store: nth(STORES, Math.floor(seed / 3) + 2 * seed + index),
    checkout: checkoutOf(name),
  }))
}
