/** Translates the configuration of a VM of ESXi or Workstation (.vmx), and reads the descriptors of its disks. */
import { win32 } from 'node:path'
import { WITHOUT_STATE } from './foreign-state.ts'
import { DISCONNECTED, ForeignVm, HOST_DEVICE, numberIn, refuse } from './foreign-vm.ts'
import { Settings } from './proxmox-config.ts'

const KEYS_MAX = 4_096
const DRIVE = /^(ide|sata|scsi|nvme)\d+:\d+\.present$/
/** The devices that every VM of VMware has, or that the translation of its disks and NICs covers. */
const USUAL_DEVICE = /^((ide|sata|scsi|nvme|ethernet|pcibridge|vmci|hpet)[\d:]+|svga|vtpm)\./

export const isVmx = (text: string): boolean => /^\s*(config\.version|virtualhw\.version)\s*=/im.test(text)

/**
 * Most keys of the file are VMware's own bookkeeping, so the list of what is left behind names only devices, and
 * settings that a guest can read.
 */
export function vmxVm(text: string): ForeignVm {
  const vm = new ForeignVm()
  const config = settingsIn(text)
  if (config.keysLike(/^encryption\.keysafe$/).length > 0 && !config.isOn('vtpm.present'))
    refuse('it is encrypted: remove its encryption in VMware first')
  const os = config.take('guestos') ?? ''
  const isArm = /^arm-/i.test(os)
  const isUefi = isArm || config.take('firmware')?.toLowerCase() === 'efi'
  vm.name = config.take('displayname') ?? ''
  vm.keys = {
    arch: isArm ? 'arm64' : undefined,
    cpus: numberIn('numvcpus', config.take('numvcpus')),
    memoryMiB:
      numberIn('memsize', config.take('memsize')) ?? vm.leave('memsize', 'it states none, and gets 512 MiB'),
    firmware: isUefi ? 'uefi' : 'bios',
    secureBoot: (isUefi && !isArm && config.isOn('uefi.secureboot.enabled')) || undefined,
    tpm: config.isOn('vtpm.present') || undefined,
    os: /^(win|longhorn)/i.test(os) ? 'windows' : undefined,
    uuid: uuidOf(config),
  }
  if (isUefi) vm.leave('nvram', WITHOUT_STATE.uefi)
  if (vm.keys['tpm']) vm.leave('vtpm', WITHOUT_STATE.tpm)
  if (config.take('checkpoint.vmstate'))
    vm.leave('checkpoint.vmState', 'ITS MEMORY: it was suspended, and boots anew')
  const present = (pattern: RegExp): string[] =>
    config.keysLike(pattern).flatMap((key) => (config.isOn(key) ? key.replace(/\.present$/, '') : []))
  for (const key of present(DRIVE)) addDrive(vm, key, config)
  for (const key of present(/^ethernet\d+\.present$/)) addCard(vm, key, config)
  for (const key of present(/\.present$/))
    if (!USUAL_DEVICE.test(`${key}.`)) vm.leave(key, key.startsWith('pcipassthru') ? HOST_DEVICE : undefined)
  for (const key of config.keysLike(/^guestinfo\.(user|meta|vendor)data$/)) vm.leave(key)
  return vm
}

function settingsIn(text: string): Settings {
  const values = text.split(/\r\n?|\n/).flatMap((line, at): [string, string][] => {
    if (/^\s*(#|$)/.test(line)) return []
    const [, key = '', quoted, bare = ''] =
      /^\s*([^\s=]+)\s*=\s*(?:"([^"]*)"|([^\s"#]*))\s*(#.*)?$/.exec(line) ??
      refuse(`line ${at + 1} of its configuration is not KEY = "VALUE"`)
    const value = (quoted ?? bare).replaceAll(/\|([0-7][0-9a-f])/gi, (_, hex: string) =>
      String.fromCodePoint(Number.parseInt(hex, 16)),
    )
    return [[key.toLowerCase(), value]]
  })
  return values.length > KEYS_MAX
    ? refuse(`its configuration has more than ${KEYS_MAX} keys`)
    : new Settings(values)
}

/** Returns the UUID that the guest has seen. Since hardware version 13 it reads the first three groups backwards. */
function uuidOf(config: Settings): string | undefined {
  const bytes = config
    .take('uuid.bios')
    ?.toLowerCase()
    .match(/[0-9a-f]{2}/g)
  if (bytes?.length !== 16) return undefined
  const isTurned = Number(config.take('virtualhw.version')) >= 13
  const groups = [4, 2, 2, 2, 6].map((length) => bytes.splice(0, length))
  return groups.map((group, at) => (isTurned && at < 3 ? group.toReversed() : group).join('')).join('-')
}

function addDrive(vm: ForeignVm, key: string, config: Settings): void {
  const [controller = ''] = key.split(':')
  const type = config.take(`${key}.devicetype`)?.toLowerCase() ?? 'disk'
  const file = config.take(`${key}.filename`) ?? ''
  const isDisc = type.includes('cdrom')
  if (isDisc && (type !== 'cdrom-image' || !config.isOn(`${key}.startconnected`, true))) return undefined
  if (!isDisc && !/\.vmdk$/i.test(file)) return vm.leave(key, HOST_DEVICE)
  const bus = controller.replace(/\d+$/, '')
  const model = bus === 'scsi' ? (config.take(`${controller}.virtualdev`) ?? 'lsilogic') : bus
  const first = config.take('bios.hddorder')?.split(',')[0]?.toLowerCase()
  // VMware boots from a SCSI or NVMe disk unless its settings name another.
  const boot = isDisc ? undefined : key === first ? 0 : /^(scsi|nvme)/.test(key) ? 1 : 2
  const format = isDisc ? 'raw' : 'vmdk'
  vm.disks.push({
    key,
    file: win32.basename(file),
    format,
    isDisc,
    boot,
    bus: isDisc ? undefined : vm.busFor(key, model),
  })
}

function addCard(vm: ForeignVm, key: string, config: Settings): void {
  const value = (name: string): string | undefined => config.take(`${key}.${name}`)
  if (!config.isOn(`${key}.startconnected`, true)) return vm.leave(key, DISCONNECTED)
  const link =
    value('networkname') ?? value('dvs.portgroupid') ?? value('vnet') ?? value('connectiontype') ?? 'bridged'
  vm.cards.push({
    key,
    link,
    kind: /^nat$/i.test(link) ? 'user' : undefined,
    mac:
      value('addresstype')?.toLowerCase() === 'static'
        ? value('address')
        : (value('generatedaddress') ?? value('address')),
    model: vm.modelFor(key, value('virtualdev')?.toLowerCase() ?? 'vlance'),
  })
}

/** A file with a part of a disk's data. A flat one holds it as it is, from the sector `offset` on. */
type Extent = {
  readonly file: string
  readonly sectors: number
  readonly isFlat: boolean
  readonly offset: number
}
/** `parent` is the disk on top of which this one holds the changes since a snapshot. */
export type Descriptor = { readonly extents: readonly Extent[]; readonly parent: string | undefined }

/** Every line must be understood, and every extent must lie beside the descriptor, because QEMU opens what it names. */
export function readDescriptor(name: string, text: string): Descriptor {
  const extents: Extent[] = []
  let parent
  for (const line of text.replace(/\0[^]*/, '').split(/[\r\n]/)) {
    if (/^\s*encryption\./.test(line)) refuse(`${name} is encrypted: remove its encryption in VMware first`)
    parent = /^\s*parentFileNameHint\s*=\s*"(.+)"/.exec(line)?.[1] ?? parent
    if (/^\s*(#|[\w.]+\s*=|$)/.test(line)) continue
    const [, sectors, type = '', file = '', offset = 0] =
      /^\s*RW +(\d+) +(FLAT|VMFS|SPARSE|VMFSSPARSE|SESPARSE) +"([^"/\\:]+)"(?: +(\d+))?\s*$/.exec(line) ??
      refuse(`${name} has its data on a device or in another folder: ${line.trim().slice(0, 200)}`)
    extents.push({ file, sectors: Number(sectors), isFlat: !type.endsWith('SPARSE'), offset: Number(offset) })
  }
  return extents.length === 0
    ? refuse(`${name} is not a VMDK`)
    : { extents, parent: parent && win32.basename(parent) }
}
