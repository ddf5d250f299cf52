/**
 * The situations that a run must reach to cover the effects of disk merges (disks.ts). Each row tests whether a host
 * has reached its situation.
 */
import type { SimHost } from './host.ts'

const MOMENTS: Readonly<Record<string, (host: SimHost) => boolean>> = {
  'disk merged': ({ disks }) => disks.shelf.merges.vms > 0,
  'copy merged': ({ disks }) => disks.shelf.merges.copies > 0,
  'merged copy taken over': ({ pairing }) => pairing.promotedAfterMerge > 0,
}

export const MERGE_MOMENTS = Object.keys(MOMENTS)

export const mergeMomentsOf = (hosts: readonly SimHost[]): string[] =>
  Object.entries(MOMENTS).flatMap(([name, isReached]) => (hosts.some(isReached) ? name : []))
