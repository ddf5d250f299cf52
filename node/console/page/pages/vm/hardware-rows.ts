/** Describes a VM's hardware and options row by row, each with the flags of `vm set` that change it. */
import { size } from '../../../../base/phrases.ts'
import type { Answer } from '../../../../rpc/operations.ts'
import { nicText } from '../../../../vm/nic-text.ts'
import { textsOf, type Value, type Values } from '../../../model/orders.ts'
import { sizeText } from '../../../model/sizes.ts'
import type { Offer } from '../../parts/actions.tsx'
import { MIB } from '../../parts/layout.tsx'
import { NicPicks } from '../../parts/nic-picks.tsx'
import { OFTEN_MS, read, type Reading, usePolled } from '../../state/reads.ts'

export type Shown = Answer<'vm.show'>

/** An offer of `vm set`. */
export type Change = Partial<Offer> & {
  readonly label: string
  /** Whether a running guest can get the change at once. */
  readonly isHot?: boolean
  /** Whether it repeats a list or names a position, so that it would undo what somebody else has changed meanwhile. */
  readonly isOfList?: boolean
}
export type Row = {
  readonly part: string
  /** The key of the spec, if the row does not itself tell a waiting change from what the guest has. */
  readonly key?: string
  readonly text: string
  readonly changes: readonly Change[]
}

const edit = (current: Values, more: Partial<Change> = {}): Change => ({
  label: 'Edit',
  current,
  fields: Object.keys(current).join(' '),
  ...more,
})
const removal = (values: Values, label = 'Remove'): Change => ({ label, values, isDangerous: true })
const exactSize = (mib: number): string => (mib % 1_024 === 0 ? `${mib / 1_024}GiB` : `${mib}MiB`)
export const isQemu = ({ spec }: Shown): boolean => (spec.runtime ?? 'qemu') === 'qemu'

/** Edits a list that its flag replaces, and that the value `none` empties. */
const listEdit = (name: string, texts: readonly string[], none: Value = 'none'): Change =>
  edit(
    { [name]: texts },
    {
      isOfList: true,
      complete: (values) =>
        name in values && textsOf(values[name]).length === 0 ? { ...values, [name]: none } : values,
    },
  )

/**
 * Reads a guest's addresses, and the changes that wait for its next start. An answer is never used with a later spec,
 * because the changes since then would seem to be in force.
 */
export const useGuestFacts = (shown: Shown | undefined): Reading<Answer<'vm.addresses'>> =>
  usePolled(
    shown !== undefined && JSON.stringify(['vm.addresses', shown.vm.id, shown.digest]),
    (abort) => read('vm.addresses', { name: shown?.vm.id ?? '' }, abort),
    OFTEN_MS,
  )

export function hardwareOf(shown: Shown, waiting: readonly string[] | undefined): Row[] {
  const { cpuLimit, cpus, memoryLimit, memoryMiB, nics } = shown.spec
  return [
    {
      part: 'CPUs',
      text: sizeText('cpus', shown, waiting),
      changes: [edit({ cpus: `${cpuLimit ?? cpus}` }, { isHot: true })],
    },
    {
      part: 'Memory',
      text: sizeText('memoryMiB', shown, waiting),
      changes: [edit({ memory: memoryLimit ?? exactSize(memoryMiB) }, { isHot: true })],
    },
    ...disksOf(shown).map((row) => ({ ...row, key: 'disks' })),
    ...nics.map((nic, at) => ({
      part: `NIC ${at}`,
      key: 'nics',
      text: nicText({ ...nic, forwards: undefined })
        .replace(/^user/, 'behind its host')
        .replace(/^host=lan/, 'on the LAN')
        .replaceAll('=', ' ')
        .replaceAll(',', ', '),
      changes: [
        edit({ nic: nicText(nic) }, cardFields(shown, at)),
        { ...removal({ 'remove-nic': `${at}` }), isOfList: true },
      ],
    })),
  ]
}

/** Edits or adds the card at a position. `--nic` replaces all cards, so the command repeats the other cards. */
const cardFields = ({ spec: { nics } }: Shown, at: number): Partial<Change> => ({
  fields: 'nic:1',
  picks: NicPicks,
  isOfList: true,
  complete(values) {
    const [typed] = textsOf(values['nic'])
    return typed === undefined ? values : { ...values, nic: nics.map(nicText).toSpliced(at, 1, typed) }
  },
})

/** `--forward` reaches only one card, so the ports of several cards are edited together with their NICs. */
function forwardsRow({ spec: { nics } }: Shown): Row {
  const lists = nics.map(({ forwards = [] }) => forwards).filter((list) => list.length > 0)
  const row = { part: 'Forwarded ports', key: 'nics' }
  const all = lists.flat()
  return lists.length > 1
    ? { ...row, text: `${all.join(', ')}; edit them at their NICs`, changes: [] }
    : { ...row, text: all.join(', ') || 'none', changes: [listEdit('forward', all)] }
}

function disksOf({ diskSizesMiB = [], spec: { disks } }: Shown): Row[] {
  const firstDrive = disks.findIndex(({ media }) => media === 'cdrom')
  // `--eject` takes no drive, so the button must not seem to concern only its own row.
  const discs = disks.filter(({ ejected, media }) => media === 'cdrom' && !ejected)
  const eject = { label: discs.length > 1 ? 'Eject all discs' : 'Eject', values: { eject: true } }
  return disks.map(({ ejected, image = '', media, mount, sizeMiB, slot: given, volume }, at) => {
    const slot = `${given ?? at}`
    const source = image.replace(/^([0-9a-f]{12})[0-9a-f]{52}$/, '$1')
    if (media === 'cdrom') {
      const change = { label: 'Change the disc', fields: 'cdrom', isHot: true }
      const changes = [
        ...(at === firstDrive ? [change] : []),
        ejected ? removal({ 'remove-disk': slot }) : eject,
      ]
      return { part: 'CD-ROM', text: ejected ? 'empty' : source, changes }
    }
    const mib = diskSizesMiB[at] ?? sizeMiB
    const grow: Change = {
      label: 'Grow',
      about: 'Give the new size, such as 40GiB, or what to add, such as +10GiB.',
      fields: 'disk-size:1',
      isHot: true,
      complete: (values) => ({
        ...values,
        'disk-size': textsOf(values['disk-size']).map((text) => `${volume ?? slot}=${text}`),
      }),
    }
    const text = [mib && size(mib * MIB), volume ?? (source && `from ${source}`), mount && `at ${mount}`]
      .filter(Boolean)
      .join(' ')
    if (volume !== undefined)
      return { part: 'Volume', text, changes: [grow, removal({ 'remove-volume': volume }, 'Detach')] }
    return {
      part: `Disk ${slot}`,
      text,
      changes: at === 0 ? [grow] : [grow, removal({ 'remove-disk': slot })],
    }
  })
}

export function additionsTo(shown: Shown): Change[] {
  const hasDrive = shown.spec.disks.some(({ media }) => media === 'cdrom')
  return [
    ...(isQemu(shown)
      ? [{ label: 'Add a disk', fields: 'add-disk:1', values: { 'add-disk': '20GiB' }, isHot: true }]
      : []),
    { label: 'Add a volume', fields: 'volume:1', isHot: true },
    {
      label: 'Add a NIC',
      values: { nic: 'user' },
      isHot: true,
      ...cardFields(shown, shown.spec.nics.length),
    },
    ...(isQemu(shown) && !hasDrive ? [{ label: 'Add a CD-ROM drive', fields: 'cdrom' }] : []),
  ]
}

export function optionsOf(shown: Shown): Row[] {
  const {
    autostart,
    container,
    devices = [],
    health,
    mounts = [],
    placement,
    policy,
    pool = 'default',
    services = [],
    tags = [],
  } = shown.spec
  const row = (part: string, texts: readonly string[], change: Change): Row => ({
    part,
    text: texts.join(', ') || 'none',
    changes: [change],
  })
  const { checks = [] } = health ?? {}
  const { require = [] } = placement ?? {}
  const names = (part: string, flag: string, texts: readonly string[]): Row =>
    row(part, texts, listEdit(flag, texts, false))
  return [
    forwardsRow(shown),
    row('Starts with its host', [autostart ? 'yes' : 'no'], edit({ autostart })),
    ...(isQemu(shown) ? qemuOptions(shown) : containerOptions(shown)),
    row('Health checks', checks, listEdit('health', checks)),
    row('Its host must meet', require, listEdit('require', require)),
    row('Moves', [policy === 'pinned' ? 'refused' : 'allowed'], edit({ policy })),
    row('Pool', [pool], edit({ pool })),
    names('Devices', 'device', [...devices, ...(container?.devices ?? [])]),
    names('Folders of its host', 'folder', (container?.mounts ?? mounts).flatMap(folderText)),
    names('Network tags', 'tag', tags),
    names('Services', 'service', services),
  ]
}

type Mount = Partial<Record<'folder' | 'path' | 'subpath', string | undefined>> & {
  readOnly?: boolean | undefined
}

/** Writes the mount of a host's folder as --folder takes it. */
const folderText = ({ folder, path, readOnly, subpath }: Mount): string[] =>
  folder === undefined
    ? []
    : [[subpath ? `${folder}/${subpath}` : folder, path, readOnly && 'ro'].filter(Boolean).join(':')]

const userData = (input: string): Change => ({ label: 'Replace', input, values: { 'user-data': '-' } })

function qemuOptions({ spec }: Shown): Row[] {
  const {
    boot = 'disk',
    cpuModel,
    firmware,
    os = 'other',
    secureBoot = false,
    tpm = false,
    watchdog = false,
  } = spec
  const extras = [firmware.toUpperCase(), secureBoot && 'Secure Boot', tpm && 'TPM', watchdog && 'watchdog']
  return [
    { part: 'Boots first from', text: boot, changes: [edit({ boot })] },
    {
      part: 'Firmware',
      text: extras.filter(Boolean).join(', '),
      changes: [edit({ 'secure-boot': secureBoot, tpm, watchdog })],
    },
    { part: 'CPU model', text: cpuModel, changes: [edit({ 'cpu-model': cpuModel })] },
    {
      part: 'Operating system',
      text: os === 'windows' ? 'Windows' : 'Linux or other',
      changes: [edit({ os })],
    },
    {
      part: 'User data',
      key: 'cloudInit',
      text: spec.cloudInit ? 'kept by its host' : 'none',
      changes: [
        { label: 'SSH keys', fields: 'ssh-key' },
        userData('User data, with which cloud-init runs again'),
      ],
    },
  ]
}

function containerOptions({ spec }: Shown): Row[] {
  const { container, disks, reserve, runtime } = spec
  if (runtime !== 'container') return []
  const names = Object.keys(container?.env ?? {}).join(', ')
  return [
    { part: 'Image', text: disks[0]?.image ?? '', changes: [{ label: 'Update', fields: 'image' }] },
    { part: 'Variables', text: names || 'none', changes: [{ label: 'Edit', fields: 'env unset-env' }] },
    {
      part: 'Private variables',
      text: spec.cloudInit ? 'kept by its host' : 'none',
      changes: [userData('Lines of NAME=value')],
    },
    {
      part: 'Kept free for it',
      text: reserve ? `${size(reserve.memoryMiB * MIB)}, ${reserve.cpus} CPUs` : 'all of its limits',
      changes: [
        edit({
          'reserve-memory': exactSize((reserve ?? spec).memoryMiB),
          'reserve-cpus': `${(reserve ?? spec).cpus}`,
        }),
      ],
    },
    {
      part: 'Further capabilities',
      text: container?.addCapabilities?.join(', ') || 'none',
      changes: [listEdit('cap-add', container?.addCapabilities ?? [], false)],
    },
  ]
}
