/**
 * Builds the configuration of a container's small VM: the files in /container/ of its initrd, which init.sh and crun
 * read. The code is pure.
 */
import { posix } from 'node:path'
import { shellQuoted } from '../../../../protocols/wording/shell-quoting.ts'
import type { ContainerProcess } from '../../../vm/containers/container-process.ts'
import { slotted } from '../../../vm/disk-slots.ts'
import type { VmSpec } from '../../../vm/spec/spec.ts'
import { VM_DEVICES_MAX } from '../../../../protocols/limits.ts'
import { renamesFolders } from '../../../vm/runtimes.ts'
import { isOnLink } from '../../../vm/nic-rules.ts'

/** Docker's default capabilities without MKNOD, because a device file would give access to the disks. */
const CAPABILITIES =
  'AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL NET_BIND_SERVICE NET_RAW SETFCAP SETGID SETPCAP SETUID SYS_CHROOT'
const OF_SYSTEMS =
  'DAC_READ_SEARCH IPC_LOCK IPC_OWNER LEASE LINUX_IMMUTABLE NET_ADMIN SYS_ADMIN SYS_BOOT SYS_NICE SYS_PTRACE SYS_RESOURCE SYS_TTY_CONFIG'
/** The container's limit of open files. The kernel's default of 4,096 is too low for servers. */
const OPEN_FILES = 524_288

/**
 * The device files for USB printers, modems and serial adapters. They are created in advance with fixed major numbers,
 * so they work for a device that is plugged in later.
 */
const USB_NODES = Object.entries({ 'usb/lp': 180, ttyACM: 166, ttyUSB: 188 }).flatMap(([name, major]) =>
  Array.from({ length: VM_DEVICES_MAX }, (_, minor) => ({
    path: `/dev/${name}${minor}`,
    type: 'c',
    major,
    minor,
    fileMode: 0o666,
  })),
)

/**
 * Returns the contents of the files in /container/, by name.
 * @param blank The slots of the disks that contain only zeros.
 * @param emptying The token that requests the deletion of the container's changes (../disks/folder/emptying.ts).
 */
export const guestFiles = (
  spec: VmSpec,
  process: ContainerProcess,
  blank: readonly number[],
  emptying = '',
): Record<string, string> => ({
  'config.json': JSON.stringify(configOf(spec, process)),
  'process.json': JSON.stringify(termsOf(process)),
  settings: settingsOf(spec, process, blank, emptying),
  volumes: process.volumes.map((path) => `${posix.resolve('/', path)}\n`).join(''),
  hostname: `${spec.name}\n`,
  'resolv.conf': '',
})

/** Returns the container's volume mounts, with parent paths before the paths below them. */
const mountsOf = (spec: VmSpec): { slot: number; path: string; mode: string }[] =>
  slotted(spec)
    .flatMap(({ mount: path, readOnly, slot }) =>
      path === undefined ? [] : { slot, path, mode: readOnly ? 'ro' : 'rw' },
    )
    .toSorted((a, b) => a.path.length - b.path.length)

type Card = VmSpec['nics'][number]

const isFixed = ({ address, address6 }: Card): boolean => (address ?? address6) !== undefined
/**
 * Returns whether a system container configures this NIC itself. A second DHCP client would get a second address from
 * the LAN's server.
 */
const isLeftToSystem = (card: Card): boolean => isOnLink(card) && !isFixed(card)

const quoted = (word: string | number): string => shellQuoted(String(word))
const call = (name: string, ...words: (string | number)[]): string => [name, ...words.map(quoted)].join(' ')

function settingsOf(
  spec: VmSpec,
  { stopSignal, system, user }: ContainerProcess,
  blank: readonly number[],
  emptying: string,
): string {
  const cards = spec.nics.flatMap((card, at) => {
    const { address, address6, gateway = '', gateway6 = '', kind, nameServers } = card
    // The DNS server of a Godwit network is ranked first, because only that network's router knows its names.
    const rank = `${kind === 'network' ? 0 : 1}${at}`
    return [
      call('card', at, isFixed(card) || (system && isLeftToSystem(card)) ? '' : rank),
      ...(address6 === undefined ? [] : [call('address', at, address6, gateway6)]),
      ...(address === undefined ? [] : [call('address', at, address, gateway)]),
      ...(nameServers === undefined ? [] : [call('names', rank, '', ...nameServers)]),
    ]
  })
  const volumes = mountsOf(spec).map(({ mode, path, slot }) => call('volume', slot, path, mode))
  const values = {
    hostname: spec.name,
    system: system ? 'yes' : '',
    devices: spec.devices ? 'yes' : '',
    signal: stopSignal,
    blank: blank.join(' '),
    emptying,
    owner: `${user.uid}:${user.gid}`,
    whole: system && renamesFolders(spec) ? 'on' : 'off',
  }
  return [
    ...Object.entries(values).map(([name, value]) => `${name}=${quoted(value)}`),
    ...Object.entries({ cards, volumes }).flatMap(([name, calls]) => [`${name}() { :`, ...calls, '}']),
  ].join('\n')
}

/**
 * Returns the OCI configuration for crun. The VM already isolates and limits the container, so it has no user namespace
 * and no seccomp filter, and uses the VM's network.
 */
function configOf(spec: VmSpec, process: ContainerProcess): object {
  const { argv, system } = process
  const mount = (destination: string, type: string, options: string, source = type): object => ({
    destination,
    type,
    source,
    options: options.split(','),
  })
  const etc = (name: string): object => mount(`/etc/${name}`, 'bind', 'bind', `/container/${name}`)
  return {
    ociVersion: '1.0.2',
    hostname: spec.name,
    root: { path: 'root' },
    process: { args: argv, ...termsOf(process) },
    mounts: [
      mount('/proc', 'proc', 'nosuid,nodev,noexec'),
      mount('/dev', 'tmpfs', 'nosuid,mode=755'),
      mount('/dev/pts', 'devpts', 'nosuid,noexec,newinstance,ptmxmode=0666,mode=0620,gid=5'),
      mount('/dev/shm', 'tmpfs', 'nosuid,nodev,mode=1777'),
      mount('/dev/mqueue', 'mqueue', 'nosuid,nodev,noexec'),
      mount('/sys', 'sysfs', 'nosuid,nodev,noexec,ro'),
      mount('/sys/fs/cgroup', 'cgroup', system ? 'rw' : 'ro'),
      ...(system
        ? [
            mount('/run', 'tmpfs', 'nosuid,nodev,mode=755'),
            mount('/dev/console', 'bind', 'bind', '/container/console'),
          ]
        : []),
      ...mountsOf(spec).map(({ mode, path, slot }) =>
        mount(path, 'bind', `bind,${mode}`, `/container/disk${slot}`),
      ),
      ...(spec.devices ? [mount('/dev/bus/usb', 'bind', 'bind', '/dev/bus/usb')] : []),
      etc('hostname'),
      ...(system ? [] : [etc('hosts')]),
      ...(system && spec.nics.every(isLeftToSystem) ? [] : [etc('resolv.conf')]),
    ],
    linux: {
      ...(spec.devices && { devices: USB_NODES }),
      namespaces: ['pid', 'mount', 'ipc', 'uts', 'cgroup'].map((type) => ({ type })),
    },
  }
}

/** Returns the OCI process settings for the container's command and for the commands of `vm exec`. */
function termsOf({ env, system, user, workdir }: ContainerProcess): object {
  const bounding = (system ? `${CAPABILITIES} ${OF_SYSTEMS}` : CAPABILITIES)
    .split(' ')
    .map((name) => `CAP_${name}`)
  return {
    env,
    cwd: workdir,
    user: { uid: user.uid, gid: user.gid, additionalGids: user.groups },
    capabilities: { bounding, effective: bounding, permitted: bounding },
    rlimits: [{ type: 'RLIMIT_NOFILE', soft: OPEN_FILES, hard: OPEN_FILES }],
  }
}
