/**
 * Builds a container's config.json for runc, which defines its confinement. docs/reference/rules/containers.md
 * describes the same settings. The functions are pure.
 */
import { OOM_SCORE } from '../../../protocols/limits.ts'
import type { ContainerProcess } from '../../vm/containers/container-process.ts'
import { MIB } from '../../vm/disk-slots.ts'
import type { MachineConfig } from '../guests.ts'
import type { Groups } from './groups.ts'
import { seccompOf } from './seccomp.ts'
import { limitsOf } from '../../vm/containers/container-limits.ts'
import type { Member } from '../../vm/containers/container-members.ts'
import { CAPABILITIES } from '../../vm/containers/container-rights.ts'

/**
 * The supervisor's working folder, which is empty on the host. Each supervisor mounts a tmpfs there, because the
 * container's root user cannot reach the data folder.
 */
export const HOME = '/run/godwit-container'

/** The host's user and group ids for containers: above those that useradd and Incus give out, and below those of QEMU. */
export const IDS = { first: 0x4000_0000, size: 2 ** 18, ranges: 2_048 }

/** The limit of processes and threads for each CPU of a container. A host may have only 32,768 pids. */
const TASKS_PER_CPU = 2_048
/** A container without a limit of CPUs counts as having this many. */
const CPUS_FOR_TASKS = 4
/** Stands for a resource limit of -1, because JSON cannot hold the kernel's own value. */
const UNLIMITED = { nofile: 2 ** 20, other: Number.MAX_SAFE_INTEGER }
const CPU_PERIOD_US = 100_000
/** The cgroup v2 weight into which runc converts CPU_SHARES of groups.ts. */
const CPU_WEIGHT = 10

/** The further capabilities of a system container. */
const OF_SYSTEMS =
  'DAC_READ_SEARCH IPC_OWNER NET_ADMIN NET_BROADCAST SYS_ADMIN SYS_BOOT SYS_NICE SYS_PTRACE SYS_RESOURCE SYS_TTY_CONFIG'

/** The capabilities that can mark a program. With SYS_ADMIN, an overlay mount has the kernel copy a setuid program. */
const MARKING = ['SETFCAP', 'SYS_ADMIN']

const MASKED = ['acpi', 'kcore', 'keys', 'latency_stats', 'sched_debug', 'scsi', 'timer_list'].map(
  (name) => `/proc/${name}`,
)
const READ_ONLY = ['bus', 'fs', 'irq', 'sys', 'sysrq-trigger'].map((name) => `/proc/${name}`)

/**
 * Returns the runc id of the main container or of a sidecar, and `bundleOf` returns its folder in HOME. The main
 * container's names are the same with and without sidecars.
 */
export const idOf = (sidecar: string | undefined): string =>
  sidecar === undefined ? 'it' : `with-${sidecar}`
export const bundleOf = (sidecar: string | undefined): string => (sidecar === undefined ? '.' : idOf(sidecar))

/**
 * A mount in a container. `source` is relative to HOME, and without it the mount is a tmpfs. runc resolves the links in
 * `path` inside the container's root.
 */
export type Bind = { readonly path: string; readonly source?: string | undefined }

export const bindText = ({ path, source }: Bind): object =>
  source === undefined
    ? mount(path, 'tmpfs', 'nosuid,nodev,mode=1777')
    : mount(path, 'bind', 'rbind', `${HOME}/${source}`)

/**
 * @param refusesSetId Whether the container can write to a folder of the host, where its root is the host's root. It
 * may then give no program the setuid or setgid bit or a file capability, because any user of the host could run it.
 * No container can make a device node, which needs a capability of the host.
 */
export function runcConfig(
  { name, spec }: Pick<MachineConfig, 'name' | 'spec'>,
  { argv, env, system, user, workdir }: ContainerProcess,
  groups: Groups,
  binds: readonly Bind[],
  refusesSetId: boolean,
  keys: Member['keys'] = {},
  deviceNumbers: readonly number[] = [],
): object {
  const { addCapabilities = [], dropCapabilities: dropped = [], ulimits = {} } = keys
  const usual = [...CAPABILITIES, ...(system ? OF_SYSTEMS.split(' ') : [])]
  const kept = dropped.includes('ALL') ? [] : usual.filter((each) => !dropped.includes(each))
  const bounding = [...new Set([...kept, ...addCapabilities])]
    .filter((each) => !(refusesSetId && MARKING.includes(each)))
    .map((each) => `CAP_${each}`)
  // The container's supervisor replaces -1 with the start of the free range of user and group ids that it has reserved.
  const ids = [{ containerID: 0, hostID: -1, size: IDS.size }]
  const { cpus, memoryMiB } = limitsOf(spec)
  const limit = memoryMiB && memoryMiB * MIB
  const reservation = Math.min((spec.reserve?.memoryMiB ?? 0) * MIB, limit ?? Infinity)
  const shmBytes = keys.shmMiB === undefined ? limit && limit / 2 : keys.shmMiB * MIB
  return {
    ociVersion: '1.0.2',
    hostname: keys.hostname ?? name,
    root: { path: 'root', ...(keys.readOnly && { readonly: true }) },
    process: {
      args: argv,
      env,
      cwd: workdir,
      user: { uid: user.uid, gid: user.gid, additionalGids: user.groups },
      capabilities: { bounding, ...(user.uid === 0 && { effective: bounding, permitted: bounding }) },
      oomScoreAdj: OOM_SCORE,
      ...(keys.noNewPrivileges && { noNewPrivileges: true }),
      rlimits: Object.entries(ulimits).map(([kind, pair]) => {
        const [soft, hard] = pair.map((each) =>
          each >= 0 ? each : UNLIMITED[kind === 'nofile' ? kind : 'other'],
        )
        return { type: `RLIMIT_${kind.toUpperCase()}`, soft, hard }
      }),
    },
    mounts: [
      ...kernelMounts(shmBytes),
      ...(system ? systemMounts(groups) : [mount('/sys/fs/cgroup', 'cgroup', `${PLAIN},ro`)]),
      ...binds.map(bindText),
    ],
    linux: {
      namespaces: [
        { type: 'user', path: `${HOME}/user` },
        { type: 'network', path: `${HOME}/net` },
        ...['pid', 'mount', 'ipc', 'uts', 'cgroup'].map((type) => ({ type })),
      ],
      uidMappings: ids,
      gidMappings: ids,
      cgroupsPath: groups.path,
      resources: {
        // All devices are denied here. runc itself allows null, zero, full, random, urandom, tty and the terminals.
        devices: [{ allow: false, access: 'rwm' }, ...deviceNumbers.map(deviceRule)],
        memory: { limit, ...(groups.countsSwap && { swap: limit }), ...(reservation > 0 && { reservation }) },
        cpu: {
          quota: cpus && Math.round(cpus * CPU_PERIOD_US),
          period: CPU_PERIOD_US,
          shares: groups.cpuShares,
        },
        pids: { limit: Math.ceil(cpus ?? CPUS_FOR_TASKS) * TASKS_PER_CPU },
      },
      sysctl: {
        'net.ipv4.ip_unprivileged_port_start': '0',
        'net.ipv4.ping_group_range': `0 ${IDS.size - 1}`,
        ...keys.sysctls,
      },
      seccomp: seccompOf(system, refusesSetId),
      // A system container gets no masked paths, because it could unmount the masks. In any container those files are
      // protected because the host's root owns them.
      ...(!system && { maskedPaths: [...MASKED, '/sys/firmware'], readonlyPaths: READ_ONLY }),
    },
  }
}

/**
 * Returns the cgroup files and values, for v1 and v2, that limit the VM as a whole. With sidecars, each container has
 * its own cgroup below the VM's.
 */
export function sharedLimits(spec: MachineConfig['spec']): (number | string)[] {
  const { cpus, memoryMiB } = limitsOf(spec)
  const bytes = (memoryMiB ?? 0) * MIB
  const quota = Math.round((cpus ?? 0) * CPU_PERIOD_US)
  return Object.entries({
    ...(bytes > 0 && { 'memory.max': bytes, 'memory.swap.max': 0 }),
    ...(quota > 0 && { 'cpu.max': `${quota} ${CPU_PERIOD_US}`, 'cpu.cfs_quota_us': quota }),
    'cpu.weight': CPU_WEIGHT,
    ...(bytes > 0 && { 'memory.limit_in_bytes': bytes, 'memory.memsw.limit_in_bytes': bytes }),
    ...(spec.reserve && { 'memory.low': spec.reserve.memoryMiB * MIB }),
  }).flat()
}

/** Allows the character device with this `rdev`, in which Linux splits the minor number around the major one. */
const deviceRule = (number: number): object => ({
  allow: true,
  type: 'c',
  major: (number >>> 8) & 0xfff,
  minor: (number & 0xff) | ((number >>> 12) & 0xf_ff00),
  access: 'rw',
})

const PLAIN = 'nosuid,noexec,nodev'

const mount = (destination: string, type: string, options: string, source = type): object => ({
  destination,
  type,
  source,
  options: options.split(','),
})

/**
 * Returns the mounts of /proc, /sys and /dev. /dev/shm is large, because PostgreSQL's parallel queries need that. Its
 * content counts as the container's memory.
 */
const kernelMounts = (shmBytes: number | undefined): object[] => [
  mount('/proc', 'proc', PLAIN),
  mount('/sys', 'sysfs', `${PLAIN},ro`),
  mount('/dev', 'tmpfs', 'nosuid,mode=755,size=64m'),
  mount('/dev/pts', 'devpts', 'nosuid,noexec,newinstance,ptmxmode=0666,mode=0620,gid=5,max=256'),
  mount('/dev/shm', 'tmpfs', `${PLAIN},mode=1777,size=${shmBytes ?? '50%'}`),
  mount('/dev/mqueue', 'mqueue', PLAIN),
]

/**
 * Returns the extra mounts of a system container. It gets cgroup v2 if possible, because systemd boots on cgroup v1
 * only up to version 255.
 */
const systemMounts = ({ hasV2 }: Groups): object[] => [
  mount('/sys/fs/cgroup', hasV2 ? 'cgroup2' : 'cgroup', PLAIN),
  mount('/run', 'tmpfs', 'nosuid,nodev,mode=755'),
  // systemd halts if it has to mount this itself, and may not.
  mount('/run/lock', 'tmpfs', `${PLAIN},mode=1777,size=5m`),
  bindText({ path: '/dev/console', source: 'console' }),
]
