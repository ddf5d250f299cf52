/**
 * Builds the plan, the list of steps by which supervisor.pl and mounts.pl create a container. Relative paths are in
 * HOME. The functions are pure.
 */
import { hash } from 'node:crypto'
import { basename } from 'node:path'
import { type Member, type Mount, mountsOf, textFileOf } from '../../vm/containers/container-members.ts'
import { type ContainerProcess, expanded } from '../../vm/containers/container-process.ts'
import { slotted } from '../../vm/disk-slots.ts'
import { CHANGES_SLOT, isImageOf, renamesFolders } from '../../vm/runtimes.ts'
import { spellingsOf } from '../../vm/service-names.ts'
import type { MachineFolder } from '../common/machine-folder.ts'
import { diskBlock, escaped } from '../qemu/layouts/parts.ts'
import type { QemuMachine } from '../qemu/machine.ts'
import { type Card, cardSteps, hostFiles, routerSteps, type Step } from './cards.ts'
import { type Groups, HYBRID } from './groups.ts'
import { bindText, bundleOf, HOME, idOf, IDS, runcConfig, sharedLimits } from './runc-config.ts'
import { commandOf, isCommand } from '../../vm/check-text.ts'
import { sharesMemory } from '../../vm/containers/container-limits.ts'
import { systemCalls } from '../common/system-calls.ts'
import { TINI } from './needs.ts'
import { fileOfDevice, type SharedDevice } from './shared-devices.ts'
import { readHostFolder, readSharedDevice } from '../../vm/host-offers.ts'

/**
 * A container or sidecar with its command. `emptying` is the token that requests the deletion of its written files
 * (qemu/disks/folder/emptying.ts).
 */
export type Planned = Member & { readonly command: ContainerProcess; readonly emptying: string }

type PlanInputs = {
  readonly folder: MachineFolder
  /** The main container, followed by its sidecars. */
  readonly members: readonly Planned[]
  readonly cards: readonly Card[]
  readonly groups: Groups
  /** The folders that the host's configuration offers to containers. */
  readonly folders: Readonly<Record<string, string>>
  /** The names of the writable ones in which the host would honour a program's setuid bit. */
  readonly setuidFolders: readonly string[]
  /** Whether the container is only mounted for `vm cp`. No command then runs, and all its own mounts are writable. */
  readonly isIdle: boolean
  /** The host's architecture, as `process.arch` names it. */
  readonly arch: string
  readonly devices?: readonly SharedDevice[]
  /** The host's address on its LAN. */
  readonly hostAddress?: string | undefined
  /** The file with the host's time zone, if it has one. */
  readonly zoneFile?: string | undefined
}

export function planOf(machine: QemuMachine, terms: PlanInputs): Step[] {
  const { arch, cards, folder, groups, members } = terms
  const { name, spec, vm } = machine
  const isSystem = members[0]?.command.system === true
  const sidecars = members.flatMap(({ sidecar }) => sidecar ?? [])
  // Sidecar and service names go into /etc/hosts. The network's DNS resolves them only while the VM is healthy, and its
  // containers may need each other to become healthy.
  const aliases =
    sidecars.length === 0 && spec.stack === undefined
      ? []
      : [...sidecars, ...(spec.services ?? [])].flatMap(spellingsOf)
  const hosts = members.flatMap(({ keys }) => Object.entries(keys.hosts ?? {}))
  const naming = {
    name: spec.container?.hostname ?? name,
    aliases: [...aliases, ...members.flatMap(({ keys, sidecar }) => (sidecar && keys.hostname) || [])],
    hosts: Object.fromEntries(
      hosts.flatMap(([host, to]) =>
        to === 'host' ? (terms.hostAddress ? [[host, terms.hostAddress]] : []) : [[host, to]],
      ),
    ) as Record<string, string>,
    nameServers: members.find(({ keys }) => keys.nameServers)?.keys.nameServers ?? [],
    searchDomains: members.flatMap(({ keys }) => keys.searchDomains ?? []),
    isOfStack: spec.stack !== undefined,
  }
  const etc = hostFiles(naming, cards, isSystem)
  const markOf = (slot: number): string => folder.file(`formatting${slot}`)
  return [
    ['calls', ...[...systemCalls(arch)].flat()],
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
    // The storage daemon starts in the background while the NICs are set up.
    ['helper', 'storage daemon', ...daemonOf(machine, folder)],
    ['namespaces', IDS.size],
    ...Object.entries(etc).map(([path, text]): Step => ['etc', basename(path), text]),
    ...cardSteps(naming, cards, isSystem),
    ...hostFileSteps(terms),
    ['wait', 'daemon'],
    ['changes', markOf(CHANGES_SLOT), ...sidecars],
    ...slotted(spec).flatMap((disk): Step[] =>
      disk.slot === CHANGES_SLOT || isImageOf(spec, disk) ? [] : [['disk', disk.slot, markOf(disk.slot)]],
    ),
    ...groupSteps(groups),
    ...(sidecars.length === 0 ? [] : [['limits', ...sharedLimits(spec)] as const]),
    ['console', folder.serialLog, folder.socket('console')],
    ...members.flatMap((member) => memberSteps(machine, member, Object.keys(etc), terms)),
    [terms.isIdle ? 'idle' : 'supervise', whyKilled(machine)],
  ]
}

/** The words in the supervisor's log for a process that Linux has killed. */
export const OUT_OF_MEMORY = 'it has run out of memory'

function whyKilled({ name, spec }: QemuMachine): string {
  const shared = 'the containers of its host have used all that its VMs leave'
  const own = `with a limit of ${spec.memoryMiB} MiB; \`godwit vm set ${name} --memory SIZE\` changes that`
  if (spec.memoryLimit !== undefined) return `${OUT_OF_MEMORY}: ${shared}`
  return `${OUT_OF_MEMORY}, ${own}${sharesMemory(spec) ? `, unless ${shared}` : ''}`
}

const INIT = { path: '/dev/init', source: 'tini' }

/** Returns the steps that put the host's devices, its init and its time zone into the supervisor's folder. */
function hostFileSteps({ devices = [], members, zoneFile }: PlanInputs): Step[] {
  const bind = (from: string, to: string): Step[] => [
    ['file', to, ''],
    ['bind', from, to],
  ]
  const hasZone = zoneFile !== undefined && members.some(({ keys }) => keys.localTime)
  return [
    ...devices.map(({ name, number }): Step => ['device', fileOfDevice(name), number]),
    ...(members.some(({ keys }) => keys.init) ? bind(TINI, INIT.source) : []),
    ...(hasZone
      ? [
          ...bind(zoneFile, 'localtime'),
          ['etc', 'timezone', `${zoneFile.replace(/.*zoneinfo\//, '')}\n`] as const,
        ]
      : []),
  ]
}

/** Returns the mounts of those files in one container, with the numbers of its devices. */
function hostBinds({ keys }: Planned, { devices = [], isIdle, zoneFile }: PlanInputs) {
  const own = (keys.devices ?? []).map(readSharedDevice).flatMap(({ name, path }) => {
    const device = devices.find((each) => each.name === name)
    return device ? { path: path ?? device.path, source: fileOfDevice(name), number: device.number } : []
  })
  const zone = [
    { path: '/etc/localtime', source: 'localtime' },
    { path: '/etc/timezone', source: 'etc/timezone' },
  ]
  const binds = [...own, ...(keys.init ? [INIT] : []), ...(keys.localTime && zoneFile ? zone : [])]
  return { binds: isIdle ? [] : binds, numbers: own.map(({ number }) => number) }
}

/** Returns the steps that tell the supervisor what a container waits for, and how its own health is checked. */
function orderSteps({ spec }: QemuMachine, { command, keys, sidecar }: Planned): Step[] {
  const checks = (spec.health?.checks ?? []).filter(isCommand).map((check) => commandOf(check, undefined))
  const check = checks
    .find((each) => each.sidecar === sidecar)
    ?.words.map((word) => expanded(word, command.env))
  return [
    ...(keys.after ?? []).map((other): Step => ['after', idOf(other.sidecar), other.until]),
    ...(check === undefined ? [] : [['check', ...check] as const]),
  ]
}

/**
 * Returns the steps for the main container or for one sidecar.
 * @param etc The paths of the files that the host writes.
 */
function memberSteps(
  machine: QemuMachine,
  member: Planned,
  etc: readonly string[],
  terms: PlanInputs,
): Step[] {
  const { command, emptying, keys, sidecar, slot } = member
  const id = idOf(sidecar)
  const bundle = bundleOf(sidecar)
  const mounts = mountsOf(machine.spec, member).map((mount, at) => ({
    ...mount,
    source: mount.tmpfs ? undefined : `${id}.${at}`,
  }))
  const ofHost = etc
    .filter((path) => mounts.every((mount) => mount.path !== path))
    .map((path) => ({ path, source: `etc/${basename(path)}` }))
  const groups =
    terms.members.length === 1 ? terms.groups : { ...terms.groups, path: `${terms.groups.path}/${id}` }
  // A container that is only mounted for `vm cp` gets a program that always exists, because runc looks for the program
  // even if it does not start it.
  const argv = terms.isIdle ? ['/proc/self/exe'] : [...(keys.init ? [INIT.path, '--'] : []), ...command.argv]
  const { binds, numbers } = hostBinds(member, terms)
  const refusesSetId = mounts.some(
    ({ folder = '', readOnly }) => readOnly !== true && terms.setuidFolders.includes(folder),
  )
  const isWhole = command.system && renamesFolders(machine.spec)
  const names = ofHost.filter(({ path }) => command.system && /^\/etc\/host(s|name)$/.test(path))
  return [
    [
      'root',
      slot,
      bundle,
      sidecar === undefined ? '.' : `sidecars/${sidecar}`,
      isWhole ? 1 : 0,
      emptying,
      ...command.volumes,
    ],
    ...mounts.flatMap((mount) => mountSteps(mount, member, terms)),
    [
      'config',
      bundle,
      JSON.stringify(
        runcConfig(
          machine,
          { ...command, argv },
          groups,
          [...mounts, ...ofHost, ...binds],
          refusesSetId,
          terms.isIdle ? {} : keys,
          numbers,
        ),
      ),
      ...names.map((each) => `,${JSON.stringify(bindText(each))}`),
    ],
    command.system || keys.tty
      ? ['terminal', Number(command.system), command.user.uid]
      : ['pipes', command.user.uid],
    ...(terms.isIdle ? [] : orderSteps(machine, member)),
    ['member', id, bundle, command.stopSignal, sidecar ?? '', keys.restart ?? '', keys.stopSeconds ?? ''],
  ]
}

function mountSteps(
  mount: Mount & { source: string | undefined },
  { command, sidecar, slot: image }: Planned,
  terms: PlanInputs,
): Step[] {
  const { folder, path, slot, source = '', subpath = '', text } = mount
  const { gid, uid } = command.user
  const isReadOnly = Number(mount.readOnly === true && !terms.isIdle)
  if (slot !== undefined)
    return [
      [
        'volume',
        source,
        isReadOnly,
        slot,
        subpath,
        `disks/${image}`,
        path,
        Number(mount.seed !== false),
        uid,
        gid,
      ],
    ]
  if (text !== undefined) {
    const content = expanded(text, command.env, mount.expand)
    const name = textFileOf(sidecar, path)
    const mode = mount.executable === true ? 0o755 : 0o644
    return [['text', source, isReadOnly, name, hash('sha256', `${mode} ${content}`), content, mode, uid, gid]]
  }
  if (folder === undefined) return []
  const top = readHostFolder(terms.folders[folder] ?? '')
  return [['folder', source, Number(mount.readOnly === true || top.isReadOnly), top.path, subpath, folder]]
}

const groupSteps = ({ folders, hybrid, path }: Groups): Step[] =>
  hybrid === undefined
    ? [['groups', ...folders]]
    : [
        ['bind', hybrid, HYBRID],
        ['groups', ...folders, `${HYBRID}/${path}`],
      ]

/**
 * Returns the storage daemon's command line. Its block nodes have the same names as in QEMU, so captures work alike for
 * both. It writes its pid file when it is ready.
 */
const daemonOf = ({ disks, spec }: QemuMachine, folder: MachineFolder): string[] => [
  'qemu-storage-daemon',
  `--pidfile=${HOME}/daemon`,
  `--chardev=socket,id=qmp,path=${escaped(folder.qmp)},server=on,wait=off`,
  '--monitor=qmp',
  ...disks.flatMap(diskBlock).map((word) => (word === '-blockdev' ? '--blockdev' : word)),
  ...slotted(spec).map(
    ({ sidecar, slot }) =>
      `--export=type=fuse,id=export${slot},node-name=disk${slot},mountpoint=${HOME}/export${slot},` +
      `writable=${isImageOf(spec, { sidecar, slot }) ? 'off' : 'on'},allow-other=off`,
  ),
]

export const writePlan = (steps: readonly Step[]): string =>
  steps
    .map((step) => `${step.map((word) => encodeURIComponent(String(word).toWellFormed())).join(' ')}\n`)
    .join('')
