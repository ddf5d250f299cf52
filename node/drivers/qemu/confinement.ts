/**
 * Confines the QEMU of a peer that runs as root. Each VM has a user of its own, without an entry in /etc/passwd and
 * without capabilities. That user owns what the guest writes, and sees nothing else of the data folder
 * (private-view.ts). Two folders hold the files that QEMU opens later:
 *
 *   sockets   QEMU makes its sockets here. It is sticky, so QEMU cannot replace the sockets that root owns
 *   lent      beside the first disk; has hard links to the files that the peer lends to QEMU. QEMU may only read the folder
 *
 * Invariant: QEMU can change no folder in which the keeper or the peer open files, so it cannot redirect their opens
 * with a symbolic link. The one exception is the folder of its TPM, in which the peer follows no link
 * (firmware-files.ts).
 */
import { existsSync } from 'node:fs'
import {
  appendFile,
  chmod,
  chown,
  lchown,
  link,
  lstat,
  mkdir,
  mkdtempDisposable,
  readdir,
  readFile,
  realpath,
  rm,
  stat,
  symlink,
} from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { isOnNfs } from '../../../storage/files/system/nfs-placeholders.ts'
import { forwardsOf } from '../../vm/forwards.ts'
import { type Confinement, type MachineFolder, socketFolder } from '../common/machine-folder.ts'
import { GUEST_IDS, guestIdOf } from '../common/loopback-means.ts'
import type { MachinePaths, QemuMachine, ServedDisk } from './machine.ts'
import { chainUnder } from './disks/files/overlay-header.ts'
import { programViews, type Shown, shown, viewSteps } from './private-view.ts'
import { lastErrorLine, programsOf, runTool } from '../common/tools.ts'

const SCRIPT = join(import.meta.dirname, 'confine.sh')
/**
 * The timeout for a test run of a confined QEMU. QEMU prints its version in milliseconds, but a busy host may need
 * seconds to start the wrapper processes.
 */
const TRIAL_MS = 15_000
/** The sockets that QEMU makes at its start. */
const SOCKETS = ['qmp', 'console', 'screen', 'agent'] as const

type Start = {
  readonly machine: QemuMachine
  readonly paths: MachinePaths
}

type Confined = Start & {
  readonly confinement: Confinement
  /** The disks with the paths that this peer sees, outside QEMU's mount namespace. */
  readonly disks: QemuMachine['disks']
  /** The command prefix that runs a program in confinement. */
  readonly launcher: readonly string[]
}

type ConfinementOptions = {
  readonly folder: MachineFolder
  readonly program: string
  /** The device nodes that QEMU must open, such as /dev/kvm. */
  readonly devices: readonly string[]
}

export type Attempt = { readonly confined?: Confined; readonly whyRoot?: string }

/** The error codes of file systems without owners or hard links, such as FAT, or NFS that does not trust root. */
const UNSUPPORTED = new Set(['EPERM', 'EINVAL', 'ENOSYS', 'ENOTSUP', 'EXDEV'])

export async function confine(start: Start, terms: ConfinementOptions): Promise<Attempt> {
  const whyRoot = await whyUnconfined(terms.folder, terms.program)
  if (whyRoot !== undefined) return { whyRoot }
  try {
    return { confined: await giveFiles(start, terms) }
  } catch (error) {
    const whyRoot = whyNotGiven(error)
    await rm(lentFolder(start.machine, terms.folder.path), { recursive: true, force: true })
    return { whyRoot }
  }
}

/**
 * Returns the reason why a guest's files cannot be given to its user.
 * @throws The error itself, unless it means that the file system lacks owners or hard links.
 */
function whyNotGiven(error: unknown): string {
  const { code = '', message } = error as NodeJS.ErrnoException
  if (!UNSUPPORTED.has(code)) throw error
  return `its files cannot be given to another user: ${message}`
}

/** Returns the reasons why `confine` would fail for a guest whose files are in `parent`. Leaves no file behind. */
export async function tryConfinement(parent: string, program: string): Promise<string[]> {
  await using trial = await mkdtempDisposable(join(parent, '.godwit-trial-'))
  const file = (name: string): string => join(trial.path, name)
  try {
    // The host is tested before the file system, because a change of owner also fails if the host lacks the user ids.
    const why = await whyUnconfined({ file }, program)
    if (why !== undefined) return [why]
    await appendFile(file('disk'), '')
    await giveTo(file('disk'), GUEST_IDS.first, GUEST_IDS.first, 0o600)
    await linkTo(file('disk'), file('lent'))
    return []
  } catch (error) {
    return [whyNotGiven(error)]
  }
}

const lentFolder = ({ disks }: QemuMachine, home: string): string =>
  `${disks[0]?.path ?? join(home, 'disks')}.lent`

/**
 * The cached result of each program's confined test run, by the program's path. A failed run is repeated at the next
 * start.
 */
const trials = new Map<string, Promise<string | undefined>>()

/**
 * Returns why this host cannot run `program` confined, or undefined if it can. For example, a container may lack mount
 * namespaces or user ids.
 */
async function whyUnconfined(
  folder: Pick<MachineFolder, 'file'>,
  program: string,
): Promise<string | undefined> {
  const programs = programsOf(program)
  const [first] = programs
  if (first === undefined) return `${program} is not installed`
  const run = async (): Promise<string | undefined> => {
    const steps = await viewSteps(await programViews(programs, []))
    const [, ...args] = await launcherOf(
      folder,
      { user: GUEST_IDS.first, groups: [], capabilities: [] },
      steps,
    )
    const result = await runTool('unshare', [...args, first, '--version'], TRIAL_MS)
    return result.code === 0
      ? undefined
      : `another user cannot run ${first}: ${lastErrorLine('unshare', result)}`
  }
  const trial = trials.get(first) ?? run()
  trials.set(first, trial)
  if ((await trial.catch(String)) !== undefined) trials.delete(first)
  return trial
}

/**
 * Confines a program that only serves disks and gets its sockets as file descriptors, as `confine` does for QEMU. No
 * path may contain a symbolic link.
 *
 * @param lent The folder through which the program gets further files (`serverConfinement`).
 * @returns The command prefix that confines the program. It is empty on a host where guests run unconfined too.
 */
export async function confineServer(
  folder: MachineFolder,
  program: string,
  { own, bases }: Readonly<Record<'own' | 'bases', readonly string[]>>,
  lent: string,
): Promise<string[]> {
  await rm(lent, { recursive: true, force: true })
  if (process.getuid?.() !== 0 || (await whyUnconfined(folder, program)) !== undefined) return []
  const user = guestIdOf(await realpath(folder.path))
  try {
    for (const path of own) await giveTo(path, user, user, 0o600)
    for (const path of bases) await shareWithGuests(path, 0o640)
    await emptyFolder(lent, user, 0o750)
  } catch (error) {
    whyNotGiven(error)
    return []
  }
  const views = [...[...own, ...bases].map((path) => shown('file', path)), shown('folder', lent)]
  const steps = await viewSteps([...(await programViews(programsOf(program), views)), ...views])
  return launcherOf(folder, { user, groups: [], capabilities: [] }, steps)
}

/** Returns the confinement that `confineServer` has set up for a program, or undefined if the program runs unconfined. */
export const serverConfinement = (lent: string): Promise<Omit<Confinement, 'sockets'> | undefined> =>
  stat(lent).then(
    ({ gid }) => (gid > GUEST_IDS.first ? { user: gid, lent } : undefined),
    () => undefined,
  )

/**
 * Makes the guest's user the owner of the guest's files. Returns the start parameters with the paths that the confined
 * QEMU must use.
 */
async function giveFiles(start: Start, { folder, program, devices }: ConfinementOptions): Promise<Confined> {
  const { machine, paths } = await withoutLinks(start)
  const home = await realpath(folder.path)
  const user = guestIdOf(home)
  const sockets = await socketFolder(home)
  const confinement = { user, sockets, lent: lentFolder(machine, home) }
  await emptyFolder(sockets, user, 0o1770)
  await emptyFolder(confinement.lent, user, 0o750)
  const inside = (name: string): string => join(sockets, `${name}.sock`)
  for (const name of SOCKETS) {
    await rm(folder.socket(name), { force: true })
    await mkdir(dirname(folder.socket(name)), { mode: 0o700 }).catch(() => {})
    await symlink(inside(name), folder.socket(name))
  }

  const logs = [paths.serialLog, paths.pidFile]
  for (const path of logs) await appendFile(path, '', { mode: 0o600 })
  const others = [
    paths.cloudInit,
    paths.linux?.kernel,
    paths.linux?.initrd,
    paths.firmware?.variables,
  ].filter((path) => path !== undefined)
  const own = present([...logs, ...others, ...machine.disks.map(({ path }) => path)])
  for (const path of own) await giveTo(path, user, user, 0o600)
  const views = [
    ...(await tpmViews(paths, user)),
    shown('folder', sockets),
    shown('folder', confinement.lent),
    ...[...own, ...(paths.firmware === undefined ? [] : [paths.firmware.code])].map((path) =>
      shown('file', path),
    ),
    ...(await baseViews(confinement, machine)),
  ]
  const access = await deviceAccess(devices)
  const steps = await viewSteps([...(await programViews(programsOf(program), views)), ...views])
  const capabilities = (await hasLowPorts(machine)) ? ['net_bind_service'] : []
  const disks = machine.disks.map((disk, index) => {
    const { served } = disk
    return served === undefined
      ? disk
      : { ...disk, served: { ...served, socket: lentSocket(confinement, { index, ...served }).seen } }
  })
  return {
    confinement,
    disks: machine.disks,
    machine: { ...machine, disks },
    paths: { ...paths, ...Object.fromEntries(SOCKETS.map((name) => [name, inside(name)])) },
    launcher: await launcherOf(folder, { user, groups: access.groups, capabilities }, [
      ...access.steps,
      ...steps,
    ]),
  }
}

/**
 * Resolves the symbolic links in a guest's paths. A link may lie in a folder that is hidden from QEMU, or lead into
 * such a folder.
 */
async function withoutLinks({ machine, paths }: Start): Promise<Start> {
  const disks = await Promise.all(
    machine.disks.map(async ({ path, served, ...disk }) => ({
      ...disk,
      path: await realPlace(path),
      ...(served && {
        served: { ...served, socket: await realPlace(served.socket), base: await realPlace(served.base) },
      }),
    })),
  )
  const { cloudInit, firmware, linux } = paths
  return {
    machine: { ...machine, disks },
    paths: {
      ...paths,
      serialLog: await realPlace(paths.serialLog),
      pidFile: await realPlace(paths.pidFile),
      ...(cloudInit !== undefined && { cloudInit: await realPlace(cloudInit) }),
      ...(paths.tpm !== undefined && { tpm: await realPlace(paths.tpm) }),
      ...(linux && {
        linux: { ...linux, kernel: await realPlace(linux.kernel), initrd: await realPlace(linux.initrd) },
      }),
      ...(firmware && { firmware: { ...firmware, variables: await realPlace(firmware.variables) } }),
    },
  }
}

const realPlace = async (path: string): Promise<string> => join(await realpath(dirname(path)), basename(path))

/** Returns the paths that exist. A missing file is no error here, because QEMU reports it by name. */
const present = (paths: readonly string[]): string[] => paths.filter((path) => existsSync(path))

async function emptyFolder(path: string, group: number, mode: number): Promise<void> {
  await rm(path, { recursive: true, force: true })
  await mkdir(path, { mode: 0o700 })
  await giveTo(path, 0, group, mode)
}

async function giveTo(path: string, user: number, group: number, mode: number): Promise<void> {
  await chown(path, user, group)
  await chmod(path, mode)
  // Some network file systems accept a change of owner, and ignore it.
  if ((await stat(path)).gid !== group)
    throw Object.assign(new Error(`${path} keeps its owner`), { code: 'ENOTSUP' })
}

/**
 * Gives the group of all guests access to a file. That group is a supplementary one, which an NFS server with
 * `manage-gids`, as Debian's has, ignores. So on NFS all users get the group's rights. The folders above the file still
 * admit only root, and a guest reaches the file only through its own mounts.
 */
async function shareWithGuests(path: string, mode: number): Promise<void> {
  const forOthers = (await isOnNfs(path)) ? (mode & 0o070) >> 3 : 0
  await giveTo(path, 0, GUEST_IDS.first, mode | forOthers)
}

async function tpmViews({ tpm }: MachinePaths, user: number): Promise<Shown[]> {
  if (tpm === undefined) return []
  await giveTo(tpm, user, user, 0o700)
  for (const name of await readdir(tpm)) await lchown(join(tpm, name), user, user)
  return [shown('folder', tpm)]
}

/**
 * Returns the mounts through which QEMU sees its bases, the backing files of its disks. A base that is served over NBD
 * changes its socket and gets its file later. For such a base, the folder with the hard links that the peer gives to
 * QEMU is mounted in place of the folder of the bases.
 */
async function baseViews(confinement: Confinement, { disks }: QemuMachine): Promise<Shown[]> {
  const views: Shown[] = []
  const bases: string[] = []
  for (const [index, { path, format, served }] of disks.entries()) {
    if (served !== undefined) {
      await lendBase(confinement, { index, ...served })
      views.push(shown('folder', confinement.lent, dirname(served.base)))
      continue
    }
    if (format === 'qcow2') bases.push(...(await chainUnder(path)))
  }
  for (const base of present(bases)) {
    await shareWithGuests(base, 0o640)
    if (views.some(({ to }) => to === dirname(base)))
      await linkTo(base, join(confinement.lent, basename(base)))
    else views.push(shown('file', base))
  }
  return views
}

/**
 * Returns where the hard link to a base's socket lies (`at`) and where QEMU sees that link (`seen`). The link must be
 * on the socket's file system, which is /tmp if the paths are long.
 */
function lentSocket(
  { lent, sockets }: Confinement,
  { index, base, socket }: ServedDisk,
): { at: string; seen: string } {
  const at = join(sockets, `base${index}.sock`)
  return dirname(socket) === dirname(base)
    ? { at: join(lent, basename(socket)), seen: socket }
    : { at, seen: at }
}

/**
 * Gives a confined QEMU hard links to the socket of the process that serves a disk's backing file and, once it exists,
 * to that file.
 */
export async function lendBase(confinement: Confinement, disk: ServedDisk): Promise<void> {
  const links = [
    [disk.socket, lentSocket(confinement, disk).at, 0o660],
    [disk.base, join(confinement.lent, basename(disk.base)), 0o640],
  ] as const
  for (const [path, at, mode] of links) {
    const [found, lent] = await Promise.all([path, at].map((each) => lstat(each).catch(() => undefined)))
    if (found === undefined || found.ino === lent?.ino) continue
    await shareWithGuests(path, mode)
    await linkTo(path, at)
  }
}

/**
 * The way in which QEMU may use a file to which the peer gives it access while it runs. With `to keep`, QEMU may write
 * the file and open it again later.
 */
export type Lending = 'to read' | 'to keep'

/** Lets QEMU open a file, by default for writing, under the path that `open` gets. */
export async function lendFile(
  confinement: Omit<Confinement, 'sockets'> | undefined,
  path: string,
  open: (path: string) => Promise<unknown>,
  how?: Lending,
): Promise<void> {
  if (confinement === undefined) return void (await open(path))
  const at = join(confinement.lent, basename(path))
  if (how === 'to read') await shareWithGuests(path, 0o640)
  else await giveTo(path, confinement.user, confinement.user, 0o600)
  await linkTo(path, at)
  try {
    await open(at)
  } finally {
    if (how !== 'to keep') await rm(at, { force: true })
  }
}

/** Replaces `at` with a hard link to `path`. This need not be atomic, because QEMU retries when it finds no socket. */
async function linkTo(path: string, at: string): Promise<void> {
  await rm(at, { force: true })
  await link(path, at)
}

/**
 * Makes root the owner of QEMU's sockets, once QEMU listens on them. QEMU then cannot replace a socket with a link to
 * another socket of the host.
 */
export async function sealSockets({ sockets }: Confinement): Promise<void> {
  // A missing socket is ignored, because machine layout 1 has no screen and no guest agent.
  for (const name of SOCKETS) await lchown(join(sockets, `${name}.sock`), 0, 0).catch(() => {})
}

/**
 * Returns the groups and setup steps that let a confined QEMU open device nodes. QEMU joins a device's group where
 * possible, as for /dev/kvm on most hosts. Otherwise it gets a private copy of the node.
 */
async function deviceAccess(devices: readonly string[]): Promise<{ groups: number[]; steps: string[] }> {
  const access = { groups: [] as number[], steps: [] as string[] }
  for (const device of devices) {
    // A missing device is skipped, because QEMU reports it.
    const { mode, gid } = await stat(device).catch(() => ({ mode: 0o666, gid: 0 }))
    if ((mode & 0o006) === 0o006) continue
    // QEMU never joins the group of a VFIO device, because that group also has access to the PCI devices of other
    // guests.
    if ((mode & 0o060) === 0o060 && gid !== 0 && !device.startsWith('/dev/vfio/')) access.groups.push(gid)
    else access.steps.push('device', device, device)
  }
  return access
}

/**
 * Returns whether the VM forwards a privileged port. QEMU then needs a capability, because it binds forwarded ports
 * itself and cannot inherit their sockets.
 */
async function hasLowPorts({ spec }: QemuMachine): Promise<boolean> {
  const ports = forwardsOf(spec.nics).map(({ port }) => port)
  if (ports.length === 0) return false
  const first = await readFile('/proc/sys/net/ipv4/ip_unprivileged_port_start', 'latin1').catch(() => '1024')
  return ports.some((port) => port < Number(first))
}

type Rights = {
  readonly user: number
  readonly groups: readonly number[]
  readonly capabilities: readonly string[]
}

async function launcherOf(
  folder: Pick<MachineFolder, 'file'>,
  { user, groups, capabilities }: Rights,
  steps: readonly string[],
): Promise<string[]> {
  const stage = folder.file('view')
  await mkdir(stage, { mode: 0o700 }).catch(() => {})
  const rights = [
    String(user),
    [GUEST_IDS.first, ...groups].join(','),
    ['-all', ...capabilities.map((name) => `+${name}`)].join(','),
  ]
  // With slave propagation, the mount namespace does not keep file systems busy that the host unmounts.
  return ['unshare', '--mount', '--propagation', 'slave', '/bin/sh', SCRIPT, stage, ...rights, ...steps, '--']
}
