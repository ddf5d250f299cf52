/** Lists what a container mounts besides disks. Every command loads this file, so it imports nothing. */
import type { VmSpec } from '../spec/spec.ts'

type Spec = Partial<Pick<VmSpec, 'container' | 'sidecars'>>

export const ownMounts = ({ container, sidecars = {} }: Spec): { readonly folder?: string | undefined }[] =>
  [container, ...Object.values(sidecars)].flatMap((keys) => keys?.mounts ?? [])

/** Returns the names of the host's folders that the spec's containers mount. */
export const foldersOf = (spec: Spec): string[] => [
  ...new Set(ownMounts(spec).flatMap(({ folder }) => folder ?? [])),
]

/** Reads a value of the configuration key `folders`: PATH or PATH:ro. */
export const readHostFolder = (written: string): { path: string; isReadOnly: boolean } => ({
  path: written.replace(/:ro$/, ''),
  isReadOnly: written.endsWith(':ro'),
})
