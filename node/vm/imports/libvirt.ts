/** Translates a libvirt domain, as `virsh dumpxml` prints it. */
import { IMAGE_FORMATS } from '../../../storage/images/image-reader.ts'
import {
  archIn,
  DISCONNECTED,
  ForeignVm,
  HOST_DEVICE,
  mibOf,
  NO_SUCH_SETTING,
  numberIn,
  OWN_CPU,
  refuse,
} from './foreign-vm.ts'
import type { Element } from './xml.ts'

/**
 * For each element of a libvirt domain, the child elements that the import translates, or that every VM has in some
 * form.
 */
const CARRIED = {
  domain:
    /^(name|uuid|memory|currentMemory|vcpu|os|features|clock|devices|metadata|on_(poweroff|reboot|crash)|pm|resource|seclabel)$/,
  os: /^(type|boot|loader|nvram|firmware)$/,
  features: /^(acpi|apic|pae|smm|gic|hyperv|vmport)$/,
  devices: /^(disk|interface|tpm|watchdog|emulator|controller|console|serial|channel|input|memballoon|rng)$/,
  disk: /^(driver|source|target|boot|address|alias|backingStore)$/,
  interface: /^(mac|source|model|vlan|target|address|alias|link|driver)$/,
}
const REASONS = new Map([
  ['cpu', OWN_CPU],
  ['hostdev', HOST_DEVICE],
  ['kernel', 'it boots from its disk, which needs a boot loader'],
  ['filesystem', 'THE FILES of a folder of the old host'],
  ['graphics', 'godwit vm console shows its screen'],
  ['video', 'it gets a standard screen'],
  ['serial', 'the disk gets another name in /dev/disk/by-id'],
])

export function libvirtVm(domain: Element): ForeignVm {
  const vm = new ForeignVm()
  const type = domain.get('os/type') ?? 'hvm'
  if (type !== 'hvm') refuse(`its os/type is ${type}: only hvm is a whole machine`)
  const arch = archIn(domain.get('os/type@arch'))
  const loader = domain.get('os/loader') ?? ''
  const isUefi =
    arch !== undefined ||
    domain.get('os@firmware') === 'efi' ||
    domain.get('os/loader@type') === 'pflash' ||
    /ovmf|edk2/i.test(loader)
  const isWindows =
    !arch &&
    (domain.all('features/hyperv').length > 0 ||
      /microsoft\.com\/win/.test(domain.get('metadata/libosinfo/os@id') ?? ''))
  vm.name = domain.get('name') ?? ''
  vm.keys = {
    arch,
    cpus: numberIn('vcpu', domain.get('vcpu@current') ?? domain.get('vcpu')),
    memoryMiB:
      mibOf(memoryOf(domain, 'memory') ?? memoryOf(domain, 'currentMemory')) ??
      vm.leave('memory', 'it states none, and gets 512 MiB'),
    firmware: isUefi ? 'uefi' : 'bios',
    secureBoot: (isUefi && !arch && hasSecureBoot(domain)) || undefined,
    os: isWindows ? 'windows' : undefined,
    uuid: domain.get('uuid')?.replace(/^(\w{8})(\w{4})(\w{4})(\w{4})(\w{12})$/, '$1-$2-$3-$4-$5'),
    watchdog: domain.all('devices/watchdog').some((each) => each.get('@model') !== 'itco') || undefined,
  }
  if ((domain.get('clock@offset') ?? 'utc') !== (isWindows ? 'localtime' : 'utc'))
    vm.leave('clock', 'it is in local time with `os: windows`, else in UTC')
  if (domain.get('os/boot@dev') === 'network') vm.leave('os/boot', 'it does not boot from the network')
  const nvram = domain.get('os/nvram') ?? domain.get('os/nvram/source@file')
  if (isUefi && nvram !== undefined) vm.state.uefi = { key: 'os/nvram', file: nvram }
  if (domain.all('devices/tpm').length > 0) {
    vm.keys['tpm'] = true
    vm.state.tpm = {
      key: 'devices/tpm',
      file: `/var/lib/libvirt/swtpm/${String(vm.keys['uuid'])}/tpm2/tpm2-00.permall`,
    }
  }
  addDisks(vm, domain)
  for (const [at, card] of domain.all('devices/interface').entries())
    addCard(vm, `interface[${at + 1}]`, card)
  for (const port of [...domain.all('devices/serial'), ...domain.all('devices/channel')])
    if (
      port.name === 'serial'
        ? (port.get('@type') ?? 'pty') !== 'pty'
        : port.get('target@name') !== 'org.qemu.guest_agent.0'
    )
      vm.leave(
        `devices/${port.name}[${port.get('@type') ?? ''}]`,
        'it has one console, and the channel of the guest agent',
      )
  leaveRest(vm, '', domain, CARRIED.domain)
  for (const name of ['os', 'features', 'devices'] as const)
    for (const element of domain.all(name)) leaveRest(vm, `${name}/`, element, CARRIED[name])
  return vm
}

function leaveRest(vm: ForeignVm, prefix: string, { children }: Element, carried: RegExp): void {
  for (const name of new Set(children.map((each) => each.name)))
    if (!carried.test(name)) vm.leave(prefix + name, REASONS.get(name) ?? NO_SUCH_SETTING)
}

/** Returns a memory size in bytes. In libvirt KB is 1,000 bytes, and K and KiB are 1,024. */
function memoryOf(domain: Element, key: string): number | undefined {
  const unit = (domain.get(`${key}@unit`) ?? 'k').toLowerCase()
  const [, prefix = ' ', end] =
    /^(?:b|bytes?|([kmgt])(i?b)?)$/.exec(unit) ?? refuse(`${key} has the unknown unit ${unit}`)
  const count = numberIn(key, domain.get(key))
  return count && count * (end === 'b' ? 1_000 : 1_024) ** ' kmgt'.indexOf(prefix)
}

/**
 * Whether the domain enforces Secure Boot. A loader that can check signatures does so only if keys are enrolled in its
 * variables.
 */
function hasSecureBoot(domain: Element): boolean {
  const keys = domain.all('os/firmware/feature').find((each) => each.get('@name') === 'enrolled-keys')
  if (keys !== undefined) return keys.get('@enabled') === 'yes'
  return (
    domain.get('os/loader@secure') === 'yes' && /\bms\b|secboot/.test(domain.get('os/nvram@template') ?? 'ms')
  )
}

function addDisks(vm: ForeignVm, domain: Element): void {
  const kinds = domain.all('os/boot').map((each) => each.get('@dev'))
  const controllers = new Map(
    domain
      .all('devices/controller')
      .map((each) => [`${each.get('@type')}${each.get('@index') ?? 0}`, each.get('@model')]),
  )
  for (const disk of domain.all('devices/disk')) {
    const target = disk.get('target@dev') ?? ''
    const device = disk.get('@device')
    const key = `disk[${target}]`
    const isDisc = device === 'cdrom'
    const file = ['file', 'dev', 'volume', 'name'].map((name) => disk.get(`source@${name}`)).find(Boolean)
    if (file === undefined || device === 'floppy') {
      if (!isDisc)
        vm.leave(
          key,
          device === 'floppy' ? 'a VM has no floppy drive' : 'THE DISK: it is no file or block device',
        )
      continue
    }
    if (disk.all('encryption').length + disk.all('source/encryption').length > 0)
      refuse(`${key} is encrypted by its host: qemu-img convert makes a plain copy`)
    const bus = disk.get('target@bus') ?? { v: 'virtio', s: 'scsi' }[target.charAt(0)] ?? 'ide'
    const controller = controllers.get(`scsi${disk.get('address@controller') ?? 0}`) ?? 'lsilogic'
    const place = kinds.indexOf(isDisc ? 'cdrom' : 'hd')
    vm.disks.push({
      key,
      file,
      isDisc,
      format: IMAGE_FORMATS.find((format) => format === (disk.get('driver@type') ?? (isDisc ? 'raw' : ''))),
      bus: isDisc
        ? undefined
        : vm.busFor(key, bus === 'scsi' && !controller.startsWith('virtio') ? controller : bus),
      boot: numberIn(`${key}/boot`, disk.get('boot@order')) ?? (place < 0 ? undefined : place),
    })
    if (!isDisc) leaveRest(vm, `${key}/`, disk, CARRIED.disk)
  }
}

function addCard(vm: ForeignVm, key: string, card: Element): void {
  const type = card.get('@type') ?? 'user'
  if (type === 'hostdev') return vm.leave(key, HOST_DEVICE)
  if (card.get('link@state') === 'down') return vm.leave(key, DISCONNECTED)
  const bridge = type === 'bridge' ? card.get('source@bridge') : undefined
  const isTrunk = card.all('vlan/tag').length > 1 || card.get('vlan@trunk') === 'yes'
  vm.cards.push({
    key,
    link: bridge ?? card.get('source@network') ?? card.get('source@dev') ?? type,
    kind: bridge ? 'bridge' : type === 'user' ? 'user' : undefined,
    mac: card.get('mac@address'),
    vlan: isTrunk
      ? vm.leave(`${key}/vlan`, 'a trunk: the NIC is untagged')
      : numberIn(`${key}/vlan`, card.get('vlan/tag@id')),
    model: vm.modelFor(key, card.get('model@type') ?? 'rtl8139'),
  })
  leaveRest(vm, `${key}/`, card, CARRIED.interface)
}
