/**
 * Describes a VM of another program in Godwit's terms, and builds its spec. Each format has a translator beside this
 * file.
 *
 * Invariant: a setting that a guest may depend on is carried over, or is listed as left behind. The list quotes no
 * value that may be secret.
 */
import { GodwitError } from '../../../protocols/errors.ts'
import { NAME_LENGTH_MAX } from '../../../protocols/limits.ts'
import type { ImageFormat } from '../../../storage/images/image-reader.ts'
import { checkValue } from '../../base/config/yaml.ts'
import { NOT_UTF8, UNDECODED } from '../../base/decode-text.ts'
import type { BUSES, CARD_MODELS } from '../spec/spec-options.ts'
import { newSpec } from '../spec/spec-checks.ts'
import type { NewSpec } from '../spec/spec.ts'

export const MIB = 1024 ** 2

/** A setting that is not imported. `key` is its name in the other program's configuration. */
export type LeftBehind = { readonly key: string; readonly why: string }

/** The keys of a spec or a NIC before the schema has checked them. */
export type Keys = Record<string, unknown>

/** A file that the source refers to. `file` is a path, or the name of a device in a backup. */
export type NamedFile = { readonly key: string; readonly file: string }

export type ForeignDisk = {
  readonly key: string
  /** The name of the disk's content in the imported configuration. A blank disk has none. */
  readonly file?: string | undefined
  /**
   * The format that the source states, or undefined if it must be detected. Detection can be fooled, because a guest
   * may write the header of any format to a raw disk.
   */
  readonly format?: ImageFormat | undefined
  readonly bytes?: number | undefined
  readonly bus?: (typeof BUSES)[number] | undefined
  readonly isDisc?: boolean
  /** The disk's position in the boot order. The lowest number boots first. */
  readonly boot?: number | undefined
}

export type ForeignCard = {
  readonly key: string
  /** The name of the NIC's bridge or network in the source. */
  readonly link: string
  /** The kind of NIC that corresponds to `link`, or undefined if none does. */
  readonly kind: 'bridge' | 'user' | undefined
  readonly vlan?: number | undefined
  readonly trunks?: string | undefined
  readonly mac?: string | undefined
  readonly model?: (typeof CARD_MODELS)[number]
  /** The NIC's keys `rules` and `default`, if a firewall filters it. They are `unknown` until its file has been read. */
  firewall?: Keys | 'unknown' | undefined
}

export class ForeignVm {
  name = ''
  keys: Keys = {}
  /** The disks, in the order in which the guest numbers them. */
  disks: ForeignDisk[] = []
  readonly cards: ForeignCard[] = []
  readonly state: { uefi?: NamedFile; tpm?: NamedFile } = {}
  readonly left: LeftBehind[] = []

  leave(key: string, why = NO_SUCH_SETTING): undefined {
    this.left.push({ key, why })
  }

  /**
   * Returns the bus for a disk. An unsupported controller becomes SATA, for which nearly every system has a driver, or
   * SCSI on arm64.
   * @param bus One of BUSES, or the name of another controller.
   */
  busFor(key: string, bus: string): ForeignDisk['bus'] {
    const usual = this.keys['arch'] === 'arm64' ? 'scsi' : 'sata'
    if (bus === 'virtio' || bus === 'scsi' || bus === usual) return bus
    this.leave(key, `its controller (${bus}): the disk is on ${usual}`)
    return usual
  }

  modelFor(key: string, model: string): (typeof CARD_MODELS)[number] {
    const usual = this.keys['arch'] === 'arm64' ? 'virtio' : 'e1000e'
    if (model.startsWith('virtio')) return 'virtio'
    if (model !== usual) this.leave(key, `its model (${model}): the NIC is ${usual}`)
    return usual
  }
}

export const NO_SUCH_SETTING = 'a spec has no such setting'
export const HOST_DEVICE = 'a device of the old host: name it on the new one, then godwit vm set --device'
export const OWN_CPU = 'it gets the CPU level of the site; godwit vm set --cpu-model gives it another'
export const DISCONNECTED = 'the NIC was disconnected, and is left out'

/** Throws IMAGE_INVALID with an empty path. The code that catches it fills in the name of the file. */
export function refuse(why: string): never {
  throw new GodwitError({ code: 'IMAGE_INVALID', path: '', why })
}

/** Returns the valid name that is closest to the text, or an empty string if there is none. */
export const nameFor = (text: string): string =>
  text
    .normalize('NFKD')
    .toLowerCase()
    .replaceAll(/\p{M}/gu, '')
    .replaceAll(/[^a-z0-9]+/g, '-')
    .slice(0, NAME_LENGTH_MAX)
    .replaceAll(/^-|-$/g, '')

export function numberIn(key: string, text: string | undefined): number | undefined {
  if (text === undefined) return undefined
  return /^\d{1,18}(\.\d+)?$/.test(text.trim()) ? Number(text) : refuse(`${key} is not a number`)
}

/** Parses a size such as `32G`, `512m` or `1.5GB`. The units are powers of 1024, as in Proxmox and Docker. */
export function bytesIn(key: string, text: string | undefined): number | undefined {
  if (text === undefined) return undefined
  const [, count, unit = ' '] =
    /^([\d.]+) ?([kmgtp])?i?b?$/.exec(text.toLowerCase()) ?? refuse(`${key} is not a size`)
  return (numberIn(key, count) ?? 0) * 1024 ** ' kmgtp'.indexOf(unit)
}

export const mibOf = (bytes: number | undefined): number | undefined => bytes && Math.ceil(bytes / MIB)

export function archIn(name = 'x86_64'): 'arm64' | undefined {
  if (/^(aarch64|arm64)$/.test(name)) return 'arm64'
  return /^(x86_64|amd64|i[3-6]86)$/.test(name)
    ? undefined
    : refuse(`it is for ${name}, and guests are x86-64 or arm64`)
}

export type Choices = {
  /** The spec keys that override the values from the imported configuration. */
  readonly keys: Keys
  /** The NIC settings for each `LINK` or `LINK.VLAN` of the source. A NIC of kind `none` is left out. */
  readonly links: ReadonlyMap<string, Keys>
  readonly takenImages: ReadonlySet<string>
}

export type Translated = {
  readonly spec: NewSpec
  /** The spec without defaults, as it is shown to the operator. */
  readonly written: Keys
  /** The disks with the names of their images, in the order of the spec. */
  readonly disks: readonly (ForeignDisk & { readonly image: string | undefined })[]
  readonly left: readonly LeftBehind[]
}

export function specFor(vm: ForeignVm, { keys, links, takenImages }: Choices): Translated {
  if (keys['name'] === undefined && vm.name.includes(UNDECODED))
    refuse(`its name is ${NOT_UTF8}, or type a name after the file`)
  const undecoded = [...vm.disks, ...Object.values(vm.state)].find(({ file }) => file?.includes(UNDECODED))
  if (undecoded !== undefined) refuse(`${undecoded.key} is ${NOT_UTF8}`)
  if (JSON.stringify([vm.keys, vm.cards]).includes(UNDECODED)) refuse(`one of its settings is ${NOT_UTF8}`)
  const name = (keys['name'] as string | undefined) ?? nameFor(vm.name)
  if (name === '') refuse('it has no name that a VM can have: type one after the file')
  if (vm.disks.length === 0) refuse('it has no disk')
  const rank = ({ boot, isDisc }: ForeignDisk): number => boot ?? (isDisc ? 2 ** 33 : 2 ** 32)
  const disks = vm.disks
    .toSorted((a, b) => Number(a.isDisc === true) - Number(b.isDisc === true))
    .map((disk, slot) => ({ ...disk, slot, image: disk.file && imageName(name, slot, takenImages) }))
    .toSorted((a, b) => rank(a) - rank(b))
  const hasSlots = disks.some(({ slot }, at) => slot !== at)
  // Older peers do not know the keys `bus` and `model`, so these are written only where they differ from the default.
  const named = (device?: string): string | undefined =>
    device === 'virtio' && vm.keys['os'] === undefined ? undefined : device
  const left = [...vm.left]
  const written = withoutUndefined({
    name,
    ...vm.keys,
    ...keys,
    boot: disks[0]?.isDisc ? 'cdrom' : undefined,
    disks: disks.map(({ bus, bytes, image, isDisc, slot }) => ({
      image,
      sizeMiB: image === undefined ? mibOf(bytes) : undefined,
      ...(isDisc ? { media: 'cdrom' } : { bus: named(bus) }),
      slot: hasSlots ? slot : undefined,
    })),
    nics: vm.cards
      .map((card): Keys => ({
        kind: 'user',
        mac: card.mac,
        model: named(card.model),
        ...linkOf(card, links, left),
      }))
      .filter(({ kind }) => kind !== 'none'),
  })
  const known = new Set(vm.cards.flatMap(namesOf))
  for (const link of links.keys())
    if (!known.has(link))
      refuse(`--map ${link}: no NIC is on it; it has ${[...known].join(', ') || 'no NIC'}`)
  return { spec: checkedSpec(written), written, disks, left }
}

export const withoutUndefined = (keys: Keys): Keys => JSON.parse(JSON.stringify(keys)) as Keys

export function checkedSpec(written: Keys): NewSpec {
  const read = checkValue(newSpec, written)
  return 'why' in read
    ? refuse(`in the spec of ${String(written['name'])}, ${read.path.join('.')}: ${read.why}`)
    : read.value
}

/**
 * Returns an unused name for a disk's image. No existing image is replaced, so a failed import can remove every image
 * that it has named.
 */
function imageName(vm: string, slot: number, taken: ReadonlySet<string>): string {
  for (let count = 1; ; count++) {
    const end = `-disk${slot}${count === 1 ? '' : `-${count}`}`
    const name = vm.slice(0, NAME_LENGTH_MAX - end.length) + end
    if (!taken.has(name)) return name
  }
}

const namesOf = ({ link, vlan }: ForeignCard): string[] =>
  vlan === undefined ? [link] : [`${link}.${vlan}`, link]

function linkOf(card: ForeignCard, links: Choices['links'], left: LeftBehind[]): Keys {
  const { key, kind, link, vlan } = card
  const name = namesOf(card).find((each) => links.has(each)) ?? link
  const to = links.get(name) ?? (kind === 'bridge' ? { kind, bridge: link } : { kind: 'user' })
  const rules = card.firewall === 'unknown' ? undefined : card.firewall
  const leaveRules = (why: string): number => left.push({ key: `${key}.firewall`, why })
  if (card.firewall === 'unknown')
    leaveRules('its rules are in /etc/pve/firewall/ID.fw: put that file beside this one')
  if (to['kind'] === 'bridge')
    return { vlan: name === link ? vlan : undefined, trunks: card.trunks, ...rules, ...to }
  if (to['kind'] === 'lan') return { ...rules, ...to }
  if (rules?.['rules'] !== undefined && to['kind'] !== 'none')
    leaveRules('ITS RULES: only a NIC on a bridge or the LAN has rules of its own')
  if (kind === undefined && !links.has(name))
    left.push({ key, why: `its network "${link}": the NIC is behind NAT, unless --map names another` })
  return to
}
