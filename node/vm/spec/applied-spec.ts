/**
 * Distinguishes changes in a spec file from changes that were made directly to the VM. The key `applied` of a spec
 * holds a digest of each value that the file had at the last `apply`, unless that was the default. Where file and VM
 * differ:
 *
 *   the VM has the value of that time      change     the file's value is applied
 *   the file has it                        drift      the VM's value stays
 *   neither has it                         conflict   the VM's value stays, and so does the record
 */
import type { Failure } from '../../../protocols/errors.ts'
import { looksDerived } from '../mac.ts'
import { slotted, type SlottedDisk, type SpecDisk } from '../disk-slots.ts'
import type { SecretSources } from '../user-data/secret-sources.ts'
import { digestOf } from './spec-digest.ts'
import { type NewSpec, unplaced, type VmSpec } from './spec.ts'
import { keepingKernel } from '../kernel-disc.ts'

type Key = keyof NewSpec
type Applied = Record<string, string>
type Differing = { readonly key: Key; readonly kind: 'change' | 'drift' | 'conflict' }

const KEYS = unplaced
  .omit({
    applied: true,
    bootedFrom: true,
    cloudInit: true,
    name: true,
    pinnedBy: true,
    pluggedCpus: true,
    pluggedMiB: true,
    removedDisks: true,
    version: true,
  })
  .keyof().options
const DEFAULTS = unplaced.partial({ name: true, disks: true }).parse({})
/** The keys whose values the site chooses if the file leaves them out. */
const CHOSEN: readonly Key[] = ['arch', 'machine', 'cpuModel', 'reserve']

/** Returns a short digest of a value. An empty list or map counts as no value. */
const short = (value: unknown): string =>
  digestOf([
    typeof value === 'object' && Object.values(value ?? {}).flat().length === 0 ? null : value,
  ]).slice(0, 10)

/**
 * Returns a weak fingerprint of user data. Every peer can read a spec, and a whole digest would confirm a guessed
 * password. The length and eight bits show nearly every change.
 */
export const markOf = (userData: string): string => `${userData.length}:${short(userData).slice(0, 2)}`

export const appliedOf = (file: NewSpec, site: string | undefined): Applied =>
  Object.fromEntries([
    ...(site === undefined ? [] : [['site', short([site, file.name])]]),
    ...(file.cloudInit === undefined ? [] : [['userData', markOf(file.cloudInit.userData)]]),
    ...KEYS.flatMap((key) => (short(file[key]) === short(DEFAULTS[key]) ? [] : [[key, short(file[key])]])),
  ]) as Applied

export const isAppliedFor = ({ applied, name }: VmSpec, site: string): boolean =>
  applied?.['site'] === short([site, name])

/**
 * Records in a VM that a file has made the name which that file gives it, when the VM gets another name. The record
 * includes the VM's id, because a clone takes `applied` along.
 */
export function notingRename(id: string, before: VmSpec, after: VmSpec): VmSpec {
  if (after.applied === undefined || after.name === before.name) return after
  return { ...after, applied: { renamed: short([id, before.name]), ...after.applied } }
}

/** Whether the file that has made the VM `id` gives it the name `name`, which it has lost since. */
export const wasRenamedFrom = (id: string, spec: VmSpec, name: string): boolean =>
  spec.name !== name && spec.applied?.['renamed'] === short([id, name])

export const isRenamed = ({ applied }: VmSpec): boolean => applied?.['renamed'] !== undefined

/** Builds the refusal to create a file's VM `name` a second time. */
export const refusedAsRenamed = (name: string, now: Record<'name' | 'site', string>): Failure => ({
  code: 'USAGE',
  why: `the VM that a file has made as ${name} was renamed to ${now.name}`,
  next: `write ${now.name} into its file and apply that, or godwit vm rename ${now.site}/${now.name} ${name}`,
})

/** Returns the part of `applied` that stands for the versions of a file's secrets. It says nothing of their values. */
export function appliedSecrets(secrets: SecretSources): Applied {
  const versions = Object.entries(secrets).flatMap(([name, { version }]) =>
    version === undefined ? [] : [`${name} ${version}`],
  )
  return versions.length === 0 ? {} : { secrets: short(versions.toSorted()) }
}

/** Returns the keys in which a file differs from the VM's spec, and the value that `applied` has after the changes. */
export function compareSpecs(
  shown: VmSpec,
  file: NewSpec,
  site: string | undefined,
  overwrites: boolean,
): { keys: Differing[]; applied: Applied } {
  // The site takes `container.system` from the image, so the key is compared only if the file sets it.
  const { system: _system, ...others } = shown.container ?? {}
  const container = shown.container && file.container?.system === undefined ? others : shown.container
  const nics = shown.nics.map((nic, at) => ({
    ...nic,
    ...(inheritedMac(shown, file, at) !== undefined && { mac: undefined }),
    ...(file.nics[at]?.byPermission === undefined && { byPermission: undefined }),
  }))
  const uuid = file.uuid === undefined && shown.applied?.['uuid'] === undefined ? undefined : shown.uuid
  const live = { ...shown, container, machine: shown.machine ?? 1, nics, uuid }
  const applied = appliedOf(file, site)
  const keys = KEYS.flatMap((key): Differing[] => {
    const present = short(live[key])
    const wanted = short(file[key])
    if (key === 'disks' ? hasDisks(live, keepingKernel(live, file)) : present === wanted) return []
    if (CHOSEN.includes(key) && file[key] === undefined) return []
    // The key `barred`, which keeps a VM off after its transfer to another mesh, does not count as drift from the file,
    // because overwriting it would let the VM run twice.
    if (key === 'barred' && file.barred === undefined && live.applied?.[key] === undefined) return []
    const before = live.applied?.[key] ?? (CHOSEN.includes(key) ? present : short(DEFAULTS[key]))
    // The key `disks` never conflicts. Disks only grow and are added, so a change in the spec file undoes nothing on
    // the VM, and there is nothing to overwrite.
    if (key === 'disks') return [{ key, kind: before === wanted ? 'drift' : 'change' }]
    if (overwrites || before === present) return [{ key, kind: 'change' }]
    if (before === wanted) return [{ key, kind: 'drift' }]
    if (live.applied?.[key] === undefined) delete applied[key]
    else applied[key] = before
    return [{ key, kind: 'conflict' }]
  })
  return { keys, applied }
}

/**
 * Returns the MAC address that a NIC keeps if the file names none. A restore writes such addresses, which derive from
 * the VM's old id, into the spec.
 */
function inheritedMac({ applied, nics }: VmSpec, file: NewSpec, at: number): string | undefined {
  const mac = nics[at]?.mac
  const isWritten = file.nics[at]?.mac !== undefined || applied?.['nics'] === short(nics)
  return mac !== undefined && looksDerived(mac) && !isWritten ? mac : undefined
}

export const keepingMacs = (live: VmSpec, file: NewSpec): NewSpec => ({
  ...file,
  nics: file.nics.map((nic, at) => {
    const mac = inheritedMac(live, file, at)
    return mac === undefined ? nic : { ...nic, mac }
  }),
})

const nameOf = ({ sidecar, volume }: SpecDisk): string | undefined =>
  volume ?? (sidecar && `sidecar ${sidecar}`)

/**
 * Pairs each disk of the VM with its entry in the file. Volumes and sidecars match by name, and other disks by their
 * order.
 */
function paired(live: VmSpec, { disks }: NewSpec): (readonly [SlottedDisk, SpecDisk | undefined])[] {
  const plain = disks.filter((disk) => nameOf(disk) === undefined)
  return slotted(live).map((own) => [
    own,
    nameOf(own) === undefined ? plain.shift() : disks.find((disk) => nameOf(disk) === nameOf(own)),
  ])
}

/**
 * Whether the VM has the disks that the file describes. The VM's spec may add the size of a disk's image, and names an
 * image of another site without that site.
 */
const hasDisks = (live: VmSpec, file: NewSpec): boolean =>
  file.disks.length === live.disks.length &&
  paired(live, file).every(([own, written]) => {
    const { bus, image, media = 'disk', mount, readOnly = false, sizeMiB = 0, slot, volume } = own
    const disk = { bus, sizeMiB, slot, media: 'disk', readOnly: false, ...written }
    if (!written || disk.bus !== bus || disk.mount !== mount || disk.readOnly !== readOnly) return false
    if (short([written.shares, written.seed]) !== short([own.shares, own.seed])) return false
    // The volume may have existed before, with other content and a larger size.
    if (volume !== undefined) return (disk.sizeMiB ?? 0) <= sizeMiB
    return (
      disk.sizeMiB === sizeMiB &&
      disk.slot === slot &&
      disk.media === media &&
      disk.ejected === own.ejected &&
      disk.image?.split('/').at(-1) === image?.split('/').at(-1)
    )
  })

/** Whether the file leaves out a disk, which `vm set` would then remove (changed-disks.ts). */
export const leavesOutDisk = (live: VmSpec, file: NewSpec): boolean =>
  paired(live, file).some(([own, written]) =>
    nameOf(own) !== undefined || file.disks.every(({ slot }) => slot === undefined)
      ? written === undefined
      : file.disks.every(({ slot }) => slot !== own.slot),
  )
