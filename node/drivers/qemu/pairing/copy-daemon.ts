/**
 * Starts and stops the qemu-storage-daemon that receives the writes of one session of a synchronous copy. The daemon
 * runs under a keeper like a guest, so it outlives the peer:
 *
 *   keeper.sh ──▶ copy-sockets.pl ──▶ confine.sh ──▶ qemu-storage-daemon
 *
 * Its folder exists from before its start until after its end. Besides the keeper's files it has `keys.psk`,
 * `dh-params.pem`, `port`, `cgroup` and `qmp.sock`.
 */
import { randomUUID } from 'node:crypto'
import { mkdir, readFile, realpath, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { exists } from '../../../../storage/files/system/durable.ts'
import { isAlive, signalProcess } from '../../../base/processes.ts'
import type { CopyAddress } from '../../pairing.ts'
import { confineServer, lendFile, serverConfinement } from '../confinement.ts'
import { makeGroup, removeGroup } from '../../common/control-group.ts'
import { qemuFailure } from '../../common/failures.ts'
import { LOCK_SECONDS, READY_MS } from '../guest-start.ts'
import { startFailure, startKeeper } from '../../common/keeper.ts'
import { withAccess } from '../disks/files/file-access.ts'
import type { Writer } from '../disks/merging/graph.ts'
import { backingNode, diskNode, fileNode } from '../layouts/parts.ts'
import { type MachineFolder, readProcesses, revokePermit } from '../../common/machine-folder.ts'
import { chainUnder } from '../disks/files/overlay-header.ts'
import { connectQmp, type Qmp } from '../qmp.ts'
import { COPY_TOOLS, missingTools, toolMissing } from '../../common/tools.ts'
import { poll } from '../../common/waits.ts'
import { exportName, keyFilesIn, writeKey } from './copy-address.ts'

const PROGRAM = 'qemu-storage-daemon'
const SOCKETS = join(import.meta.dirname, 'copy-sockets.pl')
/**
 * The time that a synchronous copy's qemu-storage-daemon gets to quit before it is killed. It is short because it
 * delays a failover. A killed daemon loses no flushed data, and only leaks some clusters.
 */
const QUIT_MS = 300

/**
 * The qcow2 option that keeps a deleted snapshot's clusters allocated for reuse. Punching a hole for each cluster would
 * stall the guest during the deletion.
 */
export const NO_HOLES = { 'pass-discard-snapshot': false }

export type Exported = { readonly slot: number; readonly path: string }

type CopyDaemonOptions = Omit<CopyAddress, 'port'> & {
  /** The name of the VM, for error messages. */
  readonly name: string
  readonly disks: readonly Exported[]
  /**
   * The ports on which the qemu-storage-daemon of a synchronous copy may listen, from the configuration key
   * `copyPorts`.
   */
  readonly ports: string
}

/**
 * Starts the qemu-storage-daemon of a synchronous copy, and returns its port once it serves every disk. No daemon may
 * be running for this folder, and a failed start leaves none running.
 */
export async function startDaemon(folder: MachineFolder, terms: CopyDaemonOptions): Promise<number> {
  const { host, key, name, ports } = terms
  const [missing] = missingTools(COPY_TOOLS)
  if (missing !== undefined) throw toolMissing(missing.tool)
  try {
    for (const path of [folder.path, dirname(folder.qmp)]) await mkdir(path, { recursive: true, mode: 0o700 })
    const home = await realpath(folder.path)
    const token = randomUUID()
    await writeKey(home, key)
    const disks = await Promise.all(
      terms.disks.map(async ({ slot, path }) => ({ slot, path: await realpath(path) })),
    )
    const paths = disks.map(({ path }) => path)
    const bases = (await Promise.all(paths.map(chainUnder))).flat()
    const own = [...keyFilesIn(home), ...paths]
    const launcher = await confineServer(folder, PROGRAM, { own, bases }, await lentFolder(terms.disks))
    const group = await makeGroup(`godwit-copy-${token}`)
    const cgroup = 'folder' in group ? group.folder : ''
    await writeFile(folder.file('cgroup'), cgroup)
    await writeFile(folder.file('permit'), `${token}\n`)
    const command = [...launcher, PROGRAM, ...(await commandLine(home, { ...terms, disks }))]
    const args = [SOCKETS, host, ports, folder.file('port'), folder.qmp, ...command]
    const { processes } = await startKeeper({ folder, name, token, cgroup, program: 'perl', args })
    await poll(READY_MS, async () => (await exists(folder.file('port'))) || !(await isAlive(processes.guest)))
    // The monitor is the daemon's last option, so an answer on QMP proves that all exports are ready.
    const qmp = await connectQmp(folder.qmp, name, READY_MS).catch(() => undefined)
    if (qmp === undefined) throw await startFailure(folder, name, 'the daemon of its copy does not answer')
    qmp.close()
    return Number(await readFile(folder.file('port'), 'latin1'))
  } catch (error) {
    await endDaemon(folder, name)
    throw error
  }
}

async function commandLine(home: string, { disks, session }: CopyDaemonOptions): Promise<string[]> {
  const option = (name: string, value: object): string[] => [`--${name}`, JSON.stringify(value)]
  const line = [
    ...option('object', { 'qom-type': 'tls-creds-psk', id: 'tls', endpoint: 'server', dir: home }),
    ...option('nbd-server', { addr: { type: 'fd', str: '20' }, 'tls-creds': 'tls' }),
  ]
  for (const { slot, path } of disks) {
    const disk = await withAccess({ path, format: 'qcow2' }, PROGRAM)
    const node = diskNode('qcow2', slot, fileNode(`disk${slot}`, disk), backingNode(disk.under ?? []))
    const served = {
      type: 'nbd',
      id: `export${slot}`,
      'node-name': `disk${slot}`,
      name: exportName(session, slot),
    }
    line.push(...option('blockdev', { ...node, ...NO_HOLES }))
    line.push(...option('export', { ...served, writable: true }))
  }
  return [...line, '--chardev', 'socket,id=qmp,fd=21,server=on,wait=off', '--monitor', 'chardev=qmp']
}

export async function isServing(folder: MachineFolder): Promise<boolean> {
  const processes = await readProcesses(folder)
  return processes !== undefined && isAlive(processes.guest)
}

export async function withDaemon(
  folder: MachineFolder,
  name: string,
  work: (qmp: Qmp) => Promise<void>,
): Promise<void> {
  const qmp = await connectQmp(folder.qmp, name)
  await work(qmp).finally(() => qmp.close())
}

const lentFolder = async (disks: readonly Exported[]): Promise<string> =>
  join(await realpath(dirname(disks[0]?.path ?? '')), 'daemon.lent')

/**
 * Returns the handle through which the merge of an overlay changes the block graph of a synchronous copy's
 * qemu-storage-daemon.
 * @param disks The disks that the daemon serves.
 */
export async function writerOf(qmp: Qmp, disks: readonly Exported[]): Promise<Writer> {
  const confinement = await serverConfinement(await lentFolder(disks))
  return { qmp, lend: (...terms) => lendFile(confinement, ...terms), options: NO_HOLES }
}

/**
 * Stops the qemu-storage-daemon of a synchronous copy and deletes its folder. Once this resolves, no daemon of that
 * folder can write any more.
 */
export async function endDaemon(folder: MachineFolder, name: string): Promise<void> {
  if (!(await exists(folder.path))) return
  const daemon = (await readProcesses(folder))?.guest
  if (daemon !== undefined) {
    await signalProcess(daemon, 'SIGTERM')
    if (!(await poll(QUIT_MS, async () => !(await isAlive(daemon))))) await signalProcess(daemon, 'SIGKILL')
  }
  // Getting the lock in its folder proves that the storage daemon is gone, because the lock is released only when the
  // daemon's last thread has ended.
  if (!(await revokePermit(folder, LOCK_SECONDS)))
    throw qemuFailure(name, `the daemon of its copy has not ended within ${LOCK_SECONDS} s`)
  void removeGroup(await readFile(folder.file('cgroup'), 'utf8').catch(() => ''))
  await rm(folder.qmp, { force: true })
  await rm(folder.path, { recursive: true, force: true })
}
