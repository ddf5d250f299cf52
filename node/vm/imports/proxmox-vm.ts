/** Translates the configuration of a Proxmox VM (qemu-server.conf). */
import { CPU_LEVELS } from '../cpu-levels.ts'
import { archIn, bytesIn, DISCONNECTED, ForeignVm, numberIn, OWN_CPU, refuse } from './foreign-vm.ts'
import { readConfig, type Settings } from './proxmox-config.ts'

const DRIVE = /^(ide|sata|scsi|virtio)\d+$/
const MODEL = /^(virtio|e1000.*|rtl8139|vmxnet3|ne2k_\w+|pcnet|i8255\w+)$/

/** The size in bytes of each device in a backup, by device name. */
type Devices = ReadonlyMap<string, number>

/** @param devices The devices of the backup. Without a backup, a disk's file is named by its volume, as STORAGE:NAME. */
export function proxmoxVm(text: string, devices?: Devices): ForeignVm {
  const vm = new ForeignVm()
  const config = readConfig(text, vm)
  const number = (key: string): number | undefined => numberIn(key, config.take(key))
  const cpus = (number('cores') ?? 1) * (number('sockets') ?? number('smp') ?? 1)
  const cpu = config.parts('cpu', 'cputype').take('cputype')?.toLowerCase()
  const arch = archIn(config.take('arch'))
  const isWindows = config.take('ostype')?.startsWith('w') === true && arch === undefined
  const bios = config.take('bios') ?? 'seabios'
  if (bios !== 'seabios' && bios !== 'ovmf') refuse(`bios is "${bios}", and neither seabios nor ovmf`)
  vm.name = config.take('name') ?? /\b(vm-\d+)-disk/.exec(text)?.[1] ?? ''
  vm.keys = {
    arch,
    cpus: number('vcpus') ?? cpus,
    cpuModel: cpu === undefined || CPU_LEVELS.has(cpu) ? cpu : vm.leave('cpu', OWN_CPU),
    memoryMiB: numberIn('memory', config.parts('memory', 'current').take('current')) ?? 512,
    firmware: bios === 'ovmf' || arch ? 'uefi' : 'bios',
    os: isWindows ? 'windows' : undefined,
    uuid: config.parts('smbios1').take('uuid'),
    watchdog: config.take('watchdog') === undefined ? undefined : true,
    autostart: config.isOn('onboot'),
  }
  if (config.isOn('localtime', isWindows) !== isWindows)
    vm.leave('localtime', 'the clock is in local time for Windows only')
  // Every Godwit VM has a channel for the guest agent and a serial console, so these keys need no translation.
  config.skip('agent')
  if ((config.take('serial0') ?? 'socket') !== 'socket') vm.leave('serial0', 'the port leads to its console')
  addDisks(vm, config, devices)
  addState(vm, config, devices)
  for (const key of config.keysLike(/^net\d+$/)) addCard(vm, key, config.parts(key, 'model'))
  config.leaveRest(vm)
  for (const [, device = ''] of text.matchAll(/^#qmdump#map:\w+:([\w-]+):/gm))
    if (devices?.has(device) === false) refuse(`the backup is incomplete: it lacks ${device}`)
  const used = [...vm.disks, ...Object.values(vm.state)].map(({ file }) => file)
  for (const device of devices?.keys() ?? [])
    if (!used.includes(device)) vm.leave(device, 'this part of the backup is not used')
  return vm
}

function fileOf(key: string, drive: Settings, devices: Devices | undefined): string | undefined {
  const volume = drive.take('file') ?? drive.take('volume') ?? ''
  drive.skip('backup', 'format', 'size')
  if (devices === undefined) return /^([\w.-]+:)?$/.test(volume) ? refuse(`${key} names no volume`) : volume
  return [`drive-${key}`, `drive-${key}-backup`].find((name) => devices.has(name))
}

function addDisks(vm: ForeignVm, config: Settings, devices: Devices | undefined): void {
  const controller = config.take('scsihw') ?? 'lsi'
  const order = bootOrder(config)
  if (order[0]?.startsWith('net')) vm.leave('boot', 'it does not boot from the network')
  for (const key of config.keysLike(DRIVE)) {
    const drive = config.parts(key, 'file')
    const file = fileOf(key, drive, devices)
    const isDisc = drive.take('media') === 'cdrom'
    const volume = drive.take('file') ?? ''
    const isSeed = /[:-]cloudinit(\.\w+)?$/.test(volume)
    if (file === undefined || isSeed || ['none', 'cdrom'].includes(volume)) {
      config.dropParts(key)
      if (isSeed) vm.leave(key, 'the drive of cloud-init: the guest keeps what it has written to its disk')
      else if (volume !== 'none')
        vm.leave(
          key,
          isDisc ? 'its ISO file: godwit vm set --cdrom inserts one' : 'THE DISK: it is not in the backup',
        )
      continue
    }
    const bus = key.replace(/\d+$/, '')
    const format = devices ? 'raw' : (drive.take('format') ?? file.split('.').at(-1))
    vm.disks.push({
      key,
      file,
      isDisc,
      format: format === 'qcow2' || format === 'vmdk' ? format : 'raw',
      bytes: devices?.get(file) ?? bytesIn(`${key}.size`, drive.take('size')),
      bus: isDisc
        ? undefined
        : vm.busFor(key, bus === 'scsi' && !controller.startsWith('virtio') ? controller : bus),
      boot: order.includes(key) ? order.indexOf(key) : undefined,
    })
  }
}

/**
 * Returns the devices in boot order. Proxmox writes it as `order=scsi0;ide2`, or with the letters c, d and n for
 * `bootdisk`, CD-ROMs and the network.
 */
function bootOrder(config: Settings): string[] {
  const boot = config.parts('boot', 'legacy')
  const drives = config.keysLike(DRIVE)
  const discs = drives.filter((key) => config.take(key)?.includes('media=cdrom'))
  const disk = config.take('bootdisk') ?? drives.find((key) => !discs.includes(key)) ?? ''
  const letters = (boot.take('legacy') ?? 'cd').split('')
  return (
    boot.take('order')?.split(';') ??
    letters.flatMap((letter) => ({ c: [disk], d: discs, n: ['net'] })[letter] ?? [])
  )
}

function addState(vm: ForeignVm, config: Settings, devices: Devices | undefined): void {
  const add = (part: 'tpm' | 'uefi', key: string, drive: Settings): void => {
    vm.state[part] = { key, file: fileOf(key, drive, devices) ?? key }
  }
  if (vm.keys['firmware'] === 'uefi' && config.take('efidisk0') !== undefined) {
    const drive = config.parts('efidisk0', 'file')
    drive.skip('ms-cert')
    if (drive.take('efitype') === '4m' && !vm.keys['arch'] && drive.isOn('pre-enrolled-keys'))
      vm.keys['secureBoot'] = true
    add('uefi', 'efidisk0', drive)
  }
  if (config.take('tpmstate0') === undefined) return
  const drive = config.parts('tpmstate0', 'file')
  vm.keys['tpm'] = true
  if (drive.take('version') === 'v2.0') return add('tpm', 'tpmstate0', drive)
  config.dropParts('tpmstate0')
  vm.leave('tpmstate0', 'the keys of a TPM 1.2: it gets an empty TPM 2.0')
}

function addCard(vm: ForeignVm, key: string, card: Settings): void {
  const model = card.take('model') ?? card.keysLike(MODEL)[0] ?? 'unknown'
  const mac = card.take(model) ?? card.take('macaddr')
  const bridge = card.take('bridge')
  const vlan = numberIn(`${key}.tag`, card.take('tag'))
  if (card.isOn('link_down')) return vm.leave(key, DISCONNECTED)
  const trunks = card.take('trunks')
  if (bridge && (vlan ?? trunks) === undefined)
    vm.leave(
      key,
      `if ${bridge} is VLAN aware, the NIC had all its tagged VLANs; a router needs \`trunks: 2-4094\``,
    )
  vm.cards.push({
    key,
    mac,
    vlan,
    trunks,
    link: bridge ?? 'user',
    kind: bridge ? 'bridge' : 'user',
    model: vm.modelFor(key, model),
    firewall: card.isOn('firewall') ? 'unknown' : undefined,
  })
}
