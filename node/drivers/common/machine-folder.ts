/**
 * The files of one VM's guest on this host, in `<folder>/<vm>/`:
 *
 *   machine.json   which epoch was started; synced before the keeper starts
 *   last.json      what machine.json is renamed to when the guest has ended
 *   permit, process, exit, lock, keeper.log, serial.log      written by the keeper or for it: see keeper.sh
 *   keeper, fence, watcher                                   the same
 *   snapshot-frozen, snapshot-stopped, resume.json           see hold-marks.ts and saved-memory.ts
 *   devices.json                                             see devices/host-devices.ts
 *   cidata.iso, kernel, initrd                               opened by QEMU besides the disks: see machine-files.ts
 *   qmp.sock, console.sock, screen.sock, agent.sock,         created by QEMU, and memory.sock at the source of a live move by
 *   nbd.sock, memory.sock                                    the peer; in a folder with a shorter path where this one is too
 *                                                            long for a socket
 *   qemu/, view/   for a QEMU that is confined (confinement.ts): its sockets, to which the names above link, and a mount point
 */
import { createHash } from 'node:crypto'
import { lstat, mkdir, readFile, rename, rm, unlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { z } from 'zod'
import type { Epoch } from '../../../protocols/epoch.ts'
import { GodwitError } from '../../../protocols/errors.ts'
import { vmId, type VmId } from '../../../protocols/ids.ts'
import { syncFolder, writeWhole } from '../../../storage/files/system/durable.ts'
import { jsonWithSum, readJsonWithSum } from '../../../storage/checksums.ts'
import type { ProcessId } from '../../base/processes.ts'
import { readJson, readPart } from './host-files.ts'
import { runTool } from './tools.ts'

const confinementSchema = z.object({ user: z.int(), sockets: z.string(), lent: z.string() })
export type Confinement = z.infer<typeof confinementSchema>

const recordSchema = z.object({
  version: z.literal(1),
  vm: z.string(),
  name: z.string(),
  epoch: z.tuple([z.int(), z.int(), z.int(), z.int()]).readonly(),
  qmp: z.string(),
  /** The folder of the guest's cgroup, or empty if it has none. */
  cgroup: z.string(),
  /** For a container, the folders of the cgroups that hold the container's own processes. */
  groups: z.array(z.string()).optional(),
  /** The devices of the host that a container shares with other containers. */
  sharedDevices: z.array(z.object({ name: z.string(), path: z.string(), number: z.number() })).optional(),
  /** Whether the container counts as stopped, and only has its disks mounted for `vm cp`. */
  isIdle: z.boolean().optional(),
  startedAt: z.string(),
  /**
   * The disks whose backing file is served by a process, because the guest started before that file was completely
   * written.
   */
  served: z
    .array(
      z.object({
        index: z.int(),
        base: z.string(),
        socket: z.string().optional(),
        mode: z.enum(['early', 'recorded']).optional(),
      }),
    )
    .optional(),
  /** The user and the folders of a confined QEMU. Absent if QEMU runs as the peer's user. */
  confinement: confinementSchema.optional(),
  /** Why QEMU runs as root, if a peer that runs as root could not confine it. */
  whyRoot: z.string().optional(),
  /** The group id of a NAT that runs as root, by which loopback-ruleset.ts recognises its sockets. */
  natGroup: z.int().optional(),
  /** Whether the guest's NICs behind NAT use passt (../qemu/passt.ts). */
  hasPasst: z.boolean().optional(),
  /** The features of the guest's NICs that some hosts lack. */
  cards: z.array(z.string()).optional(),
  /** The folder of the guest's TPM. */
  tpm: z.string().optional(),
  /** The spec with which the guest was started, with later hot-plugged changes and without user data. */
  spec: z.string().optional(),
  /**
   * Set while the guest arrives from another host with move `m`, and is not known to have run here. `isComplete` means
   * that its memory and disks are here. `isWaking` means that QEMU may have been told to run it.
   */
  arrival: z.object({ m: z.string(), isComplete: z.boolean(), isWaking: z.boolean().optional() }).optional(),
  /** Why the guest's CPUs are stopped. It is recorded because QEMU cannot tell during and after a move. */
  paused: z.enum(['operator', 'asleep']).optional(),
  /**
   * Whether the guest was sent to another host, and then taken back as a paused guest. QEMU reports it as migrated
   * until its CPUs run.
   */
  isTakenBack: z.boolean().optional(),
})

/** The first release writes the record without a checksum, and with these keys only. */
const KEYS_WITHOUT_SUM = ['version', 'vm', 'name', 'epoch', 'qmp', 'cgroup', 'startedAt']

/** The content of machine.json. */
export type MachineRecord = z.infer<typeof recordSchema>

/** Linux allows 108 bytes for the path of a unix socket, including the terminating NUL. */
const SOCKET_PATH_BYTES_MAX = 107
/** The timeout for running flock. A busy host may need seconds to start a process. */
const LOCK_MS = 10_000
/** The exit status of a keeper, and of flock, when another process holds the VM's lock file. */
export const LOCK_HELD = 75

export type MachineFolder = {
  readonly path: string
  readonly serialLog: string
  readonly keeperLog: string
  readonly qmp: string
  socket(name: SocketName): string
  file(name: string): string
}

const SOCKETS = ['qmp', 'console', 'screen', 'agent', 'nbd', 'memory', 'folder'] as const
type SocketName = (typeof SOCKETS)[number]

export function machineFolder(root: string, vm: VmId): MachineFolder {
  const path = join(root, vm)
  return {
    path,
    serialLog: join(path, 'serial.log'),
    keeperLog: join(path, 'keeper.log'),
    qmp: socketPath(path, 'qmp'),
    socket: (name) => socketPath(path, name),
    file: (name) => join(path, name),
  }
}

/**
 * Returns the folder with the socket paths that this guest uses. A confined QEMU creates the sockets for captures and
 * moves in a folder of its own.
 */
export const usedFolder = (folder: MachineFolder, { confinement }: MachineRecord): MachineFolder => ({
  ...folder,
  socket: (name) =>
    confinement !== undefined && (name === 'nbd' || name === 'memory')
      ? join(confinement.sockets, `${name}.sock`)
      : folder.socket(name),
})

/** Returns a socket's path in `folder`, or in a temporary folder if that path would be too long. */
function socketPath(folder: string, name: string): string {
  const path = join(folder, `${name}.sock`)
  return fits(path) ? path : shortPath(folder, name)
}

/**
 * Returns the socket of the process that serves a disk's backing file (its base). The socket's name is the start of the
 * base's name, which begins with its image's id.
 */
export const baseSocket = (folder: string, name: string): string => socketPath(folder, name.slice(0, 16))

/** Returns the folder for the sockets of a confined QEMU, and ensures that its parent exists. */
export async function socketFolder(folder: string): Promise<string> {
  const path = join(folder, 'qemu')
  if (fits(join(path, 'console.sock'))) return path
  const short = shortPath(folder, 'qemu')
  const shared = dirname(short)
  await mkdir(shared, { mode: 0o700 }).catch(() => {})
  const { uid, mode } = await lstat(shared)
  // The owner is checked, because any user could have created this temporary folder first.
  if (uid !== process.getuid?.() || (mode & 0o022) !== 0)
    throw new GodwitError({ code: 'IO', path: shared, why: 'another user can write to it; delete it' })
  return short
}

const fits = (socket: string): boolean => Buffer.byteLength(socket) <= SOCKET_PATH_BYTES_MAX

function shortPath(folder: string, name: string): string {
  const short = createHash('sha256').update(folder).digest('hex').slice(0, 20)
  return join(tmpdir(), `godwit-${process.getuid?.() ?? 0}`, `${short}.${name}`)
}

/** The record of a guest that was started and is not known to have ended. */
export const readRecord = (folder: MachineFolder): Promise<MachineRecord | undefined> =>
  recordIn(folder.file('machine.json'))

/** The epoch of the newest start on this host, whether that guest has ended or not. */
export async function newestEpoch(folder: MachineFolder): Promise<Epoch | undefined> {
  return ((await readRecord(folder)) ?? (await recordIn(folder.file('last.json'))))?.epoch
}

/**
 * Writes the record of a guest that is about to start, synced, and the permit file without which the keeper process
 * does not start the guest.
 */
export async function writeRecord(
  folder: MachineFolder,
  record: MachineRecord,
  token: string,
): Promise<void> {
  for (const stale of ['process', 'exit']) await rm(folder.file(stale), { force: true })
  await mkdir(dirname(record.qmp), { recursive: true, mode: 0o700 })
  await writeFile(folder.file('permit'), `${token}\n`)
  await syncRecord(folder, record)
  await syncFolder(join(folder.path, '..'))
}

/** Replaces the record of an existing guest. It is not synced, because a power cut ends the guest too. */
export async function changeRecord(folder: MachineFolder, record: MachineRecord): Promise<void> {
  const changed = folder.file('machine.json.new')
  await writeFile(changed, jsonWithSum(record), { mode: 0o600 })
  await rename(changed, folder.file('machine.json'))
}

/** Writes a guest's machine.json and syncs it, which is required for each new epoch of the VM's ownership. */
export const syncRecord = (folder: MachineFolder, record: MachineRecord): Promise<void> =>
  writeWhole(folder.file('machine.json'), (file) => file.writeFile(jsonWithSum(record)))

/** Records that the guest has ended. An incoming guest that never ran here leaves no record of its epoch. */
export async function closeRecord(folder: MachineFolder): Promise<void> {
  // These files are deleted because the cloud-init seed and the initrd contain secrets. Each start creates them again.
  for (const name of ['cidata.iso', 'initrd', 'kernel']) await unlink(folder.file(name)).catch(() => {})
  const record = folder.file('machine.json')
  const { arrival, confinement, qmp } = (await readRecord(folder)) ?? {}
  // The folders are deleted only if the guest's machine record belongs to this data folder. In a copied data folder it
  // names the original's folders, where a guest may be running.
  if (confinement !== undefined && qmp === folder.qmp)
    for (const path of [confinement.sockets, confinement.lent])
      await rm(path, { recursive: true, force: true }).catch(() => {})
  if (arrival === undefined || arrival.isWaking === true)
    await rename(record, folder.file('last.json')).catch(() => {})
  else await rm(record, { force: true })
  for (const name of SOCKETS) await unlink(folder.socket(name)).catch(() => {})
}

export type Processes = { readonly keeper: ProcessId; readonly guest: ProcessId }

/**
 * Reads the process ids that the keeper has recorded. Returns undefined if there are none, or they are from an earlier
 * boot.
 */
export async function readProcesses(folder: MachineFolder): Promise<Processes | undefined> {
  const [text, boot] = await Promise.all([
    readText(folder.file('process')),
    readText('/proc/sys/kernel/random/boot_id'),
  ])
  const fields = text?.trim().split(' ') ?? []
  const [keeper, keeperStart, guest, guestStart] = fields.map(Number)
  if (fields.length !== 5 || fields[4] !== boot?.trim() || !(Number(keeper) > 1) || !(Number(guest) > 1))
    return undefined
  return {
    keeper: { pid: Number(keeper), startTime: Number(keeperStart) },
    guest: { pid: Number(guest), startTime: Number(guestStart) },
  }
}

/**
 * Reads the guest's exit status. It is undefined if the keeper, the guest's parent process, was killed and so did not
 * write it.
 */
export async function readExit(folder: MachineFolder): Promise<number | undefined> {
  const text = (await readText(folder.file('exit')))?.trim() ?? ''
  return /^\d+$/.test(text) ? Number(text) : undefined
}

/**
 * Deletes the permit file of an earlier start, so that a keeper that has not started its guest yet cannot do so any
 * more.
 * @returns True if no guest of the VM runs or can still start. False if a keeper or guest still holds the VM's lock
 * file after `waitSeconds`.
 */
export async function revokePermit(folder: MachineFolder, waitSeconds: number): Promise<boolean> {
  const lock = ['-w', String(waitSeconds), '-E', String(LOCK_HELD), folder.file('lock')]
  const { code } = await runTool('flock', [...lock, 'rm', '-f', folder.file('permit')], LOCK_MS)
  return code === 0
}

/**
 * Returns the last `bytes` of a log file, including what the keeper moved to LOG.1. The result is empty when there is
 * no log.
 */
export async function readTail(path: string, bytes: number): Promise<string> {
  const tail = (await readPart(path, bytes)).bytes
  const older =
    tail.length < bytes ? (await readPart(`${path}.1`, bytes - tail.length)).bytes : Buffer.alloc(0)
  return Buffer.concat([older, tail]).toString('latin1')
}

/**
 * Reads a machine record. A damaged file counts as missing, because the lock and the processes show whether a guest
 * runs.
 */
const recordIn = (path: string): Promise<MachineRecord | undefined> =>
  readJson(path, recordSchema, (text) => readJsonWithSum(text, KEYS_WITHOUT_SUM))

const readText = (path: string): Promise<string | undefined> => readFile(path, 'utf8').catch(() => undefined)

export function isVmId(name: string): boolean {
  try {
    return vmId(name, 'name') === name
  } catch {
    return false
  }
}
