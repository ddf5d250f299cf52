/** Lists what a spec takes from the offers of its host: folders and devices. Every command loads this file, so it imports no code. */
import type { VmSpec } from './spec/spec.ts'

type Spec = Partial<Pick<VmSpec, 'container' | 'devices' | 'mounts' | 'pinnedBy' | 'sidecars'>>

/** The name under which `offeredTo` lists the projects that may use the host's LAN. */
export const LAN = 'lan'

const membersOf = ({ container, sidecars = {} }: Spec) => [container, ...Object.values(sidecars)]

/** Returns what a workload mounts besides its disks. */
export const ownMounts = (spec: Spec): { readonly folder?: string | undefined }[] => [
  ...membersOf(spec).flatMap((keys) => keys?.mounts ?? []),
  ...(spec.mounts ?? []),
]

/** Returns the names of the host's folders that the workload mounts. */
export const foldersOf = (spec: Spec): string[] => [
  ...new Set(ownMounts(spec).flatMap(({ folder }) => folder ?? [])),
]

/** Reads an item of `container.devices`, which is NAME or NAME:PATH. */
export function readSharedDevice(written: string): { name: string; path: string | undefined } {
  const [name = '', path] = written.split(/:(.*)/)
  return { name, path }
}

/** Returns the names of the devices that the spec's containers share with other containers of the host. */
export const sharedDevicesOf = (spec: Spec): string[] => [
  ...new Set(
    membersOf(spec).flatMap((keys) => keys?.devices?.map((each) => readSharedDevice(each).name) ?? []),
  ),
]

export const allDevicesOf = (spec: Spec): string[] => [...(spec.devices ?? []), ...sharedDevicesOf(spec)]

/** Returns the workload's serial sticks and whole disks. A device of the same name on another host would be another one. */
export const pinsOf = (spec: Spec): string[] =>
  allDevicesOf(spec).filter((name) => spec.pinnedBy?.includes(name))

export const hostDisksOf = (spec: Spec): string[] =>
  pinsOf(spec).filter((name) => spec.devices?.includes(name))

/** Reads a value of the configuration key `folders`: PATH or PATH:ro. */
export const readHostFolder = (written: string): { path: string; isReadOnly: boolean } => ({
  path: written.replace(/:ro$/, ''),
  isReadOnly: written.endsWith(':ro'),
})
