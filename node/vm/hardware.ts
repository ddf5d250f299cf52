/**
 * Defines the defaults and the valid key combinations for virtual hardware other than x86-64 with virtio. This file
 * needs no zod, so that the CLI may load it.
 */
import type { VmSpec } from './spec/spec.ts'
import type { BUSES, CARD_MODELS } from './spec/spec-options.ts'
import { renamesFolders } from './runtimes.ts'

export type Arch = NonNullable<VmSpec['arch']>
type Disk = VmSpec['disks'][number]
type Card = VmSpec['nics'][number]
type System = Pick<VmSpec, 'os'>
type Written = Omit<VmSpec, 'cpuModel'> & { readonly cpuModel?: string | undefined }
type Path = (string | number)[]

export const archOf = ({ arch = 'x86-64' }: Pick<VmSpec, 'arch'>): Arch => arch

/** Returns the bus of a disk. Windows defaults to SATA, because its installer has no virtio drivers. */
export const busOf = ({ os }: System, { bus }: Pick<Disk, 'bus'>): (typeof BUSES)[number] =>
  bus ?? (os === 'windows' ? 'sata' : 'virtio')

export const modelOf = ({ os }: System, { model }: Pick<Card, 'model'>): (typeof CARD_MODELS)[number] =>
  model ?? (os === 'windows' ? 'e1000e' : 'virtio')

/**
 * Keeps the buses of existing disks and the models of existing NICs when `os` changes, because an installed system may
 * not boot from another bus.
 */
export function withDevicesOf(before: VmSpec, after: VmSpec): VmSpec {
  if (before.os === after.os) return after
  const isOld = ({ slot }: Disk, at: number): boolean =>
    before.disks.some((disk, place) => (disk.slot ?? place) === (slot ?? at))
  return {
    ...after,
    disks: after.disks.map((disk, at) =>
      disk.media !== 'cdrom' && isOld(disk, at) ? { ...disk, bus: busOf(before, disk) } : disk,
    ),
    nics: after.nics.map((card, at) =>
      at < before.nics.length ? { ...card, model: modelOf(before, card) } : card,
    ),
  }
}

/** Adds `firmware: uefi` to a written spec that needs UEFI, before the schema fills in the default `bios`. */
export function withImpliedFirmware(written: Readonly<Record<string, unknown>>): object {
  const { arch, firmware, runtime = 'qemu', secureBoot } = written
  const needsUefi = secureBoot === true || arch === 'arm64' || arch === 'aarch64'
  return firmware === undefined && runtime === 'qemu' && needsUefi
    ? { ...written, firmware: 'uefi' }
    : written
}

/** Returns the paths of the keys with which a spec asks for non-default virtual hardware. */
const hardwareKeys = (spec: Written): Path[] => [
  ...(['os', 'tpm', 'secureBoot', 'uuid'] as const).flatMap((key) =>
    spec[key] === undefined ? [] : [[key]],
  ),
  ...spec.disks.flatMap(({ bus }, at) => (bus === undefined ? [] : [['disks', at, 'bus']])),
  ...spec.nics.flatMap(({ model }, at) => (model === undefined ? [] : [['nics', at, 'model']])),
]

/** Returns a key of the spec whose device needs machine layout 2, if there is one. */
export const keyOfLayoutTwo = (spec: Written): string | undefined =>
  spec.arch === 'arm64' && spec.runtime === undefined
    ? 'arch'
    : hardwareKeys(spec)
        .map((path) => String(path.at(-1)))
        .find((key) => key !== 'uuid')

/**
 * Returns why an existing VM cannot get the changed spec, or undefined if it can. A stored spec without `machine` has
 * layout 1.
 */
export function whyNotChanged(before: VmSpec, after: VmSpec): string | undefined {
  if (after.arch !== before.arch && after.runtime === undefined)
    return 'arch of an existing VM cannot be changed: create another VM'
  if (before.container?.system === true && renamesFolders(before) && !renamesFolders(after))
    return 'an older layout would not find the folders that this system has renamed'
  const key = after.machine === undefined ? keyOfLayoutTwo(after) : undefined
  return key && `${key} needs machine layout 2: add --machine latest`
}

type Refuse = (path: Path, message: string) => void

/** Runs the hardware checks that involve more than one key. */
export function checkHardware(spec: Written, refuse: Refuse): void {
  if (spec.runtime !== undefined) {
    for (const path of hardwareKeys(spec)) refuse(path, `only a VM has this key, not runtime ${spec.runtime}`)
    return
  }
  const key = keyOfLayoutTwo(spec)
  if (spec.machine === 1 && key !== undefined) refuse(['machine'], `${key} needs machine layout 2`)
  if (spec.secureBoot === true && spec.firmware !== 'uefi') refuse(['secureBoot'], 'needs firmware uefi')
  for (const [at, { bus, media }] of spec.disks.entries())
    if (media === 'cdrom' && bus !== undefined) refuse(['disks', at, 'bus'], 'a cdrom has no choice of bus')
  if (spec.arch === 'arm64') checkArm64(spec, refuse)
}

const ARM64_MODELS = /^(host|max|qemu64|a64fx|(cortex|neoverse)-\w+)$/

function checkArm64(
  { cpuModel = 'host', disks, firmware, nics, os, secureBoot }: Written,
  refuse: Refuse,
): void {
  if (firmware !== 'uefi') refuse(['firmware'], 'an arm64 guest boots with uefi')
  if (os !== undefined) refuse(['os'], 'windows is for x86-64 guests only')
  // arm64 has no System Management Mode (SMM), so the guest's kernel could replace the Secure Boot keys.
  if (secureBoot === true) refuse(['secureBoot'], 'is for x86-64 guests only')
  if (!ARM64_MODELS.test(cpuModel))
    refuse(['cpuModel'], `an arm64 guest has host, max or a model such as cortex-a72, not ${cpuModel}`)
  for (const [at, { bus }] of disks.entries())
    if (bus === 'sata')
      refuse(['disks', at, 'bus'], 'the firmware of an arm64 guest knows virtio and scsi only')
  for (const [at, { model }] of nics.entries())
    if (model === 'e1000e') refuse(['nics', at, 'model'], 'an arm64 guest has virtio NICs only')
}
