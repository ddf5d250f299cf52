/** The steps by which supervisor.pl and mounts.pl make a container. Relative paths are in HOME. Pure. */
import { hash } from 'node:crypto'
import { basename } from 'node:path'
import type { ContainerProcess } from '../../vm/container-process.ts'
import { slotted } from '../../vm/disk-slots.ts'
import { CHANGES_SLOT, IMAGE_SLOT } from '../../vm/runtimes.ts'
import type { MachineFolder } from '../common/machine-folder.ts'
import { diskBlock, escaped } from '../qemu/layouts/parts.ts'
import type { QemuMachine } from '../qemu/machine.ts'
import { type Card, cardSteps, hostFiles, routerSteps, type Step } from './cards.ts'
import { type Groups, HYBRID } from './groups.ts'
import { HOME, IDS, runcConfig, volumesOf } from './runc-config.ts'

type Terms = {
  readonly folder: MachineFolder
  readonly command: ContainerProcess
  readonly cards: readonly Card[]
  readonly groups: Groups
  /** As Node names it. */
  readonly arch: string
}

/** Their numbers on x64 and on arm64. */
const SYSTEM_CALLS = {
  dup3: [292, 24],
  fsync: [74, 82],
  mknodat: [259, 33],
  mount: [165, 40],
  mount_setattr: [442, 442],
  move_mount: [429, 429],
  open_tree: [428, 428],
  openat2: [437, 437],
  prctl: [157, 167],
  setfsgid: [123, 152],
  setfsuid: [122, 151],
  syncfs: [306, 267],
  umount2: [166, 39],
  unshare: [272, 97],
} as const

export function planOf(machine: QemuMachine, { arch, cards, command, folder, groups }: Terms): Step[] {
  const { name, spec, vm } = machine
  const etc = hostFiles(name, cards, command.system)
  const markOf = (slot: number): string => folder.file(`formatting${slot}`)
  const calls = Object.entries(SYSTEM_CALLS).flatMap(([call, [x64, arm64]]) => [
    call,
    arch === 'x64' ? x64 : arm64,
  ])
  return [
    ['calls', ...calls],
    [
      'claim',
      `${HOME}.lock`,
      Number.parseInt(hash('sha256', vm).slice(0, 12), 16),
      IDS.first,
      IDS.size,
      IDS.ranges,
    ],
    ['home', HOME],
    ...routerSteps(cards),
    ['proc'],
    ...slotted(spec).map(({ slot }): Step => ['file', `export${slot}`, '']),
    // It starts while the cards are made.
    ['helper', 'storage daemon', ...daemonOf(machine, folder)],
    ['namespaces', IDS.size],
    ...Object.entries(etc).map(([path, text]): Step => ['etc', basename(path), text]),
    ...cardSteps(name, cards, command.system),
    ['wait', 'daemon'],
    ['root', markOf(CHANGES_SLOT)],
    ...volumesOf(spec).map(({ mount, readOnly, slot }): Step => [
      'volume',
      slot,
      markOf(slot),
      mount,
      readOnly ? 1 : 0,
    ]),
    ...groupSteps(groups),
    ['config', JSON.stringify(runcConfig(machine, command, groups, Object.keys(etc)))],
    ['console', folder.serialLog, folder.socket('console')],
    command.system ? ['terminal'] : ['pipes', command.user.uid],
    [
      'supervise',
      command.stopSignal,
      `it has run out of memory, with a limit of ${spec.memoryMiB} MiB; \`godwit vm set ${name} --memory SIZE\` changes that`,
    ],
  ]
}

const groupSteps = ({ folders, hybrid, path }: Groups): Step[] =>
  hybrid === undefined
    ? [['groups', ...folders]]
    : [
        ['bind', hybrid, HYBRID],
        ['groups', ...folders, `${HYBRID}/${path}`],
      ]

/** Its nodes have the names that they have in QEMU, so captures cannot tell the two apart. It writes its process id when it is ready. */
const daemonOf = ({ disks, spec }: QemuMachine, folder: MachineFolder): string[] => [
  'qemu-storage-daemon',
  `--pidfile=${HOME}/daemon`,
  `--chardev=socket,id=qmp,path=${escaped(folder.qmp)},server=on,wait=off`,
  '--monitor=qmp',
  ...disks.flatMap(diskBlock).map((word) => (word === '-blockdev' ? '--blockdev' : word)),
  ...slotted(spec).map(
    ({ slot }) =>
      `--export=type=fuse,id=export${slot},node-name=disk${slot},mountpoint=${HOME}/export${slot},` +
      `writable=${slot === IMAGE_SLOT ? 'off' : 'on'},allow-other=off`,
  ),
]

export const writePlan = (steps: readonly Step[]): string =>
  steps
    .map((step) => `${step.map((word) => encodeURIComponent(String(word).toWellFormed())).join(' ')}\n`)
    .join('')
