/**
 * Lists the containers of one spec, and what each has mounted. Pure.
 *
 * Containers that share a volume are one VM: the main container and its *sidecars*
 * (docs/internals/decisions/0028-sidecars.md). So a volume keeps its one holder, and whatever places, moves, saves or
 * recovers a VM takes them all.
 */
import { hash } from 'node:crypto'
import { slotted } from '../disk-slots.ts'
import { ownMounts } from '../host-offers.ts'
import { IMAGE_SLOT } from '../runtimes.ts'
import type { VmSpec } from '../spec/spec.ts'

type Spec = Pick<VmSpec, 'container' | 'disks' | 'sidecars'>
type Keys = NonNullable<VmSpec['container']>

/**
 * One container of a spec. `sidecar` is undefined for the main container, and `slot` is the disk slot of the
 * container's image.
 */
export type Member = { readonly sidecar: string | undefined; readonly slot: number; readonly keys: Keys }

/**
 * A mount of a container. With `slot` it mounts a part of that disk, and otherwise it is an entry of
 * `container.mounts`.
 */
export type Mount = NonNullable<Keys['mounts']>[number] & {
  readonly slot?: number
  readonly seed?: boolean | undefined
}

/**
 * Returns the main container and its sidecars. The disks decide which sidecars exist, because a restore or a failover
 * may bring other disks than those that `sidecars` was written for.
 */
export const membersOf = (spec: Spec): Member[] => [
  { sidecar: undefined, slot: IMAGE_SLOT, keys: spec.container ?? {} },
  ...slotted(spec).flatMap(({ sidecar, slot }) =>
    sidecar === undefined ? [] : { sidecar, slot, keys: spec.sidecars?.[sidecar] ?? {} },
  ),
]

/** Returns the mounts of a container, each outer mount before the mounts inside it. */
export function mountsOf(spec: Spec, { keys, sidecar }: Member): Mount[] {
  const ofDisks = slotted(spec).flatMap(({ mount, readOnly, seed, shares = [], slot }) =>
    [...(mount === undefined ? [] : [{ path: mount, readOnly }]), ...shares]
      .filter((share: { path: string; sidecar?: string | undefined }) => share.sidecar === sidecar)
      .map((share): Mount => ({ ...share, slot, seed })),
  )
  return [...ofDisks, ...(keys.mounts ?? [])].toSorted((a, b) => a.path.length - b.path.length)
}

/** Returns the name of the file in `mounted/` of the disk of changes that holds a mount with `text`. */
export const textFileOf = (sidecar: string | undefined, path: string): string =>
  hash('sha256', `${sidecar} ${path}`).slice(0, 32)

/** Whether the spec uses sidecars, mounts, shares or `seed`, which only a container on its host's kernel supports. */
export const isStack = (spec: Spec): boolean =>
  spec.sidecars !== undefined ||
  ownMounts(spec).length > 0 ||
  spec.disks.some(({ seed, shares, sidecar }) => (seed ?? shares ?? sidecar) !== undefined)
