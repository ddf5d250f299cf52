/** Translates an OVF description, with the extensions of VMware and VirtualBox, and reads its manifest. */
import { posix } from 'node:path'
import { WITHOUT_STATE } from './foreign-state.ts'
import { DISCONNECTED, ForeignVm, HOST_DEVICE, mibOf, numberIn, refuse } from './foreign-vm.ts'
import type { Element } from './xml.ts'

/** The `ResourceType` codes of OVF's hardware items. */
const TYPE = {
  cpu: '3',
  memory: '4',
  ide: '5',
  scsi: '6',
  card: '10',
  cd: '15',
  dvd: '16',
  disk: '17',
  sata: '20',
  logicalDisk: '31',
}
const CARRIED =
  /^(Info|Name|OperatingSystemSection|VirtualHardwareSection|BootOrderSection|ProductSection|Machine)$/
const CARRIED_CONFIG = /^(firmware|uuid|bootOptions\.efiSecureBootEnabled|(tools|powerOpInfo)\..*)$/
/**
 * The most hardware items in one OVF description. It bounds the work, because each disk searches all items for its
 * controller.
 */
const ITEMS_MAX = 1_024

/** A file of an OVF package. A chunked file is stored as NAME.000000000 and so on. */
type Reference = { readonly bytes: number; readonly isChunked: boolean; readonly isPacked: boolean }

export type Ovf = { readonly vm: ForeignVm; readonly references: ReadonlyMap<string, Reference> }

export function readOvf(envelope: Element): Ovf {
  const [system, ...others] = systemsIn(envelope)
  if (system === undefined) refuse('it describes no VM in OVF 1 or 2; godwit image import takes a disk alone')
  if (others.length > 0) refuse(`it describes ${others.length + 1} VMs: export them one by one`)
  const vm = new ForeignVm()
  const items = itemsOf(vm, envelope, system)
  const ofType = (type: string): Element | undefined =>
    items.findLast((item) => item.get('ResourceType') === type)
  const config = new Map(
    ['Config', 'ExtraConfig']
      .flatMap((name) => system.all(`VirtualHardwareSection/${name}`))
      .map((each) => [each.get('@key') ?? '', each.get('@value')]),
  )
  const os = ['@osType', '/OSType', '/Description']
    .map((path) => system.get(`OperatingSystemSection${path}`))
    .join(' ')
  const isUefi = /^efi/i.test(config.get('firmware') ?? system.get('Machine/Hardware/Firmware@type') ?? '')
  const isArm = /\barm-|_arm64/.test(os)
  const memory = ofType(TYPE.memory)
  vm.name = system.get('Name') ?? system.get('@id') ?? ''
  vm.keys = {
    arch: isArm ? 'arm64' : undefined,
    cpus: numberIn('the number of CPUs', ofType(TYPE.cpu)?.get('VirtualQuantity')),
    memoryMiB:
      mibOf(bytesOf('its memory', memory?.get('VirtualQuantity'), memory?.get('AllocationUnits') ?? 'MB')) ??
      vm.leave('memory', 'it states none, and gets 512 MiB'),
    firmware: isUefi || isArm ? 'uefi' : 'bios',
    secureBoot: (isUefi && !isArm && config.get('bootOptions.efiSecureBootEnabled') === 'true') || undefined,
    os: /\bwin/i.test(os) && !isArm ? 'windows' : undefined,
    uuid: (
      config.get('uuid') ??
      system.get('Machine/Hardware@uuid') ??
      system.get('Machine@uuid')
    )?.replaceAll(/[{}]/g, ''),
  }
  if (isUefi) vm.leave('firmware', WITHOUT_STATE.uefi)
  if ((system.get('Machine/Hardware/TrustedPlatformModule@type') ?? 'None') !== 'None')
    addTpm(vm, 'TrustedPlatformModule')
  const scene = { envelope, items, references: new Map<string, Reference>(), system, vm }
  for (const item of items) addItem(scene, item)
  for (const [key, value = ''] of config)
    if (!CARRIED_CONFIG.test(key) && !/^(false)?$/i.test(value)) vm.leave(key)
  for (const property of system.all('ProductSection/Property'))
    vm.leave(`Property[${property.get('@key') ?? ''}]`, 'the guest gets no OVF environment')
  for (const name of new Set(system.children.map((each) => each.name)))
    if (!CARRIED.test(name)) vm.leave(name)
  return scene
}

const systemsIn = (parent: Element): Element[] => [
  ...parent.all('VirtualSystem'),
  ...parent.all('VirtualSystemCollection').flatMap(systemsIn),
]

/**
 * Returns the hardware items of the default configuration. An appliance may also list other sizes, and a minimum and
 * maximum for an item, which are skipped.
 */
function itemsOf(vm: ForeignVm, envelope: Element, system: Element): Element[] {
  const sizes = envelope.all('DeploymentOptionSection/Configuration')
  const size =
    (sizes.find((each) => /^(true|1)$/.test(each.get('@default') ?? '')) ?? sizes[0])?.get('@id') ?? ''
  if (sizes.length > 1) vm.leave('DeploymentOptionSection', `all but the default, ${size}`)
  const items = (system.all('VirtualHardwareSection')[0]?.children ?? []).filter(
    (item) =>
      item.name.endsWith('Item') &&
      (item.get('@bound') ?? 'normal') === 'normal' &&
      (item.get('@configuration') ?? size).split(/\s+/).includes(size),
  )
  if (items.length > ITEMS_MAX) refuse(`it has more than ${ITEMS_MAX} devices`)
  // If two items describe the same device, the later item wins.
  return [
    ...new Map(
      items.map((item, at) => [
        `${item.get('ResourceType')} ${item.get('InstanceID') ?? -at} ${item.get('AddressOnParent')}`,
        item,
      ]),
    ).values(),
  ]
}

type Scene = {
  readonly envelope: Element
  readonly system: Element
  readonly items: readonly Element[]
  readonly references: Map<string, Reference>
  readonly vm: ForeignVm
}

function addItem(scene: Scene, item: Element): void {
  const { vm } = scene
  const type = item.get('ResourceType') ?? ''
  const kind = item.get('ResourceSubType')?.toLowerCase() ?? ''
  const key = item.get('ElementName') ?? item.get('Caption') ?? `Item[${item.get('InstanceID') ?? ''}]`
  if (type === TYPE.card) addCard(scene, key, item)
  else if (kind.includes('nvdimm')) vm.leave(key)
  else if (type === TYPE.disk || type === TYPE.logicalDisk) addDisk(scene, key, item, false)
  else if (type === TYPE.cd || type === TYPE.dvd) addDisk(scene, key, item, true)
  else if (kind === 'vmware.vtpm') addTpm(vm, key)
  else if (!Object.values(TYPE).includes(type))
    vm.leave(key, kind.includes('passthrough') ? HOST_DEVICE : undefined)
}

function addTpm(vm: ForeignVm, key: string): void {
  vm.keys['tpm'] = true
  vm.leave(key, WITHOUT_STATE.tpm)
}

function addCard({ items, system, vm }: Scene, key: string, item: Element): void {
  if (item.get('AutomaticAllocation') === 'false') return vm.leave(key, DISCONNECTED)
  const place = items.filter((each) => each.get('ResourceType') === TYPE.card).indexOf(item)
  const adapter = system
    .all('Machine/Hardware/Network/Adapter')
    .filter((each) => each.get('@enabled') === 'true')[place]
  const link = item.get('Connection') ?? 'NAT'
  vm.cards.push({
    key,
    link,
    kind: /^nat$/i.test(link) ? 'user' : undefined,
    mac: (item.get('Address') ?? adapter?.get('@MACAddress'))?.match(/[0-9a-f]{2}/gi)?.join(':'),
    model: vm.modelFor(
      key,
      (adapter?.get('@type') ?? item.get('ResourceSubType') ?? 'unknown').toLowerCase(),
    ),
  })
}

function addDisk(scene: Scene, key: string, item: Element, isDisc: boolean): void {
  const { envelope, items, system, vm } = scene
  const [, kind, id] = /^(?:ovf:)?\/?(disk|file)\/(.+)$/.exec(item.get('HostResource') ?? '') ?? []
  if (id === undefined) return isDisc ? undefined : vm.leave(key, 'THE DISK: it is not in the package')
  const disk =
    kind === 'file'
      ? undefined
      : (envelope.all('DiskSection/Disk').find((each) => each.get('@diskId') === id) ??
        refuse(`${key} names the disk ${id}, which it lacks`))
  if (disk?.get('@parentRef') !== undefined)
    refuse(`${key} depends on a parent disk: export the VM without snapshots`)
  const reference = disk ? disk.get('@fileRef') : id
  const stated = disk?.get('@capacity')
  const capacity =
    system
      .all('ProductSection/Property')
      .find((each) => `\${${each.get('@key')}}` === stated)
      ?.get('@value') ?? stated
  const controller = items.find((each) => each.get('InstanceID') === item.get('Parent'))
  const boot = system
    .all('BootOrderSection')
    .findIndex((each) =>
      isDisc ? each.get('@type') === 'cdrom' : each.get('@instanceId') === item.get('InstanceID'),
    )
  vm.disks.push({
    key,
    isDisc,
    file: reference && fileOf(scene, reference),
    // The format is stated where it is known, because detection would take a file with a damaged header for a raw disk.
    format: isDisc
      ? 'raw'
      : reference &&
          /\.vmdk(\.gz)?$/i.test(fileOf(scene, reference)) &&
          /stream|sparse/i.test(disk?.get('@format') ?? '')
        ? 'vmdk'
        : undefined,
    bytes: bytesOf(`the capacity of ${key}`, capacity, disk?.get('@capacityAllocationUnits') ?? 'byte'),
    bus: isDisc ? undefined : vm.busFor(key, busOf(controller)),
    boot: boot < 0 ? undefined : boot,
  })
}

function busOf(controller: Element | undefined): string {
  const kind = controller?.get('ResourceSubType')?.toLowerCase() ?? 'unknown'
  if (controller?.get('ResourceType') === TYPE.ide) return 'ide'
  if (kind.includes('virtio')) return kind.includes('scsi') ? 'scsi' : 'virtio'
  return kind.includes('ahci') ? 'sata' : kind
}

function fileOf({ envelope, references }: Scene, id: string): string {
  const file = envelope.all('References/File').find((each) => each.get('@id') === id)
  const name = nameInside(file?.get('@href') ?? refuse(`it names the file ${id}, which it lacks`))
  references.set(name, {
    bytes: Number(file?.get('@size') ?? 0),
    isChunked: file?.get('@chunkSize') !== undefined,
    isPacked: file?.get('@compression') === 'gzip' || name.endsWith('.gz'),
  })
  return name
}

export function nameInside(name: string): string {
  if (/^([/\\]|[a-z][\w+.-]*:[/\\])|(^|[/\\])\.\.([/\\]|$)|\p{Cc}/iu.test(name))
    refuse(`${JSON.stringify(name.slice(0, 200))} is outside the package`)
  return posix.normalize(name)
}

/**
 * Converts a quantity into bytes.
 * @param units A text such as `byte * 2^20`, `byte*1024*1024` or `MegaBytes`.
 */
function bytesOf(what: string, count: string | undefined, units: string): number | undefined {
  const unknown = (): never => refuse(`${what} has the unknown unit ${units.slice(0, 40)}`)
  const [word = '', ...factors] = units.toLowerCase().replaceAll(/\s/g, '').split('*')
  const [, prefix = ' '] = /^(?:([kmgt])(?:i|ilo|ega|iga|era)?)?b(?:ytes?)?$/.exec(word) ?? unknown()
  let bytes = (numberIn(what, count) ?? 0) * 1024 ** ' kmgt'.indexOf(prefix)
  for (const factor of factors) {
    const [, base, power = 1] = /^(\d{1,12})(?:\^(\d{1,2}))?$/.exec(factor) ?? unknown()
    bytes *= Number(base) ** Number(power)
  }
  return bytes || undefined
}

/** Parses the checksums of a manifest, which are lines such as `SHA256(NAME)= HEX`. */
export function sumsIn(manifest: string): { name: string; algorithm: string; hex: string }[] {
  return manifest.split(/\r\n?|\n/).flatMap((line, at) => {
    if (line.trim() === '') return []
    const [, bits, name = '', hex = ''] =
      /^SHA(?:2?-)?(1|256|512) ?\((.{1,1024})\) ?= ?([0-9a-f]+)$/i.exec(line.trim()) ??
      refuse(`line ${at + 1} of its manifest is not a sum`)
    return { name: nameInside(name), algorithm: `sha${bits}`, hex: hex.toLowerCase() }
  })
}
