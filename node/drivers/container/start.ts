/**
 * Starts a container:
 *
 *   keeper.sh ──▶ unshare ──▶ supervisor.pl ──▶ qemu-storage-daemon, slirp4netns, udhcpc, and the command that runc leaves behind
 *
 * Invariant: when a start fails, none of its processes runs or can still start, because the keeper's permit is
 * withdrawn.
 */
import { randomUUID } from 'node:crypto'
import { existsSync } from 'node:fs'
import { mkdir, readFile, realpath, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { compareEpochs } from '../../../protocols/epoch.ts'
import { must } from '../../../protocols/outcome.ts'
import type { ContainerSettings } from '../../../storage/images/container-settings.ts'
import { bytesMovedBelow, isAlive, signalProcess } from '../../base/processes.ts'
import { macOf } from '../../vm/mac.ts'
import type { Taps } from '../network/taps.ts'
import { processOf } from '../../vm/containers/container-process.ts'
import { writeSpec } from '../../vm/spec/stored-spec.ts'
import { withoutUserData } from '../../vm/user-data/withheld-user-data.ts'
import { makeGroup, removeGroup } from '../common/control-group.ts'
import { honoursSetuid } from '../common/file-system.ts'
import { foldersOf, readHostFolder } from '../../vm/host-offers.ts'
import { qemuFailure, staleEpoch, wrongState } from '../common/failures.ts'
import { messages, startFailure, startKeeper } from '../common/keeper.ts'
import {
  closeRecord,
  type MachineFolder,
  type MachineRecord,
  newestEpoch,
  type Processes,
  readExit,
  revokePermit,
  writeRecord,
} from '../common/machine-folder.ts'
import type { LoopbackGuard } from '../common/loopback-guard.ts'
import { guestIdOf } from '../common/loopback-means.ts'
import { poll } from '../common/waits.ts'
import type { OnProgress, WorkInProgress } from '../common/work.ts'
import { LOCK_SECONDS } from '../qemu/guest-start.ts'
import { withAccess } from '../qemu/disks/files/file-access.ts'
import type { QemuMachine } from '../qemu/machine.ts'
import { servedAmong } from '../qemu/disks/files/served-disks.ts'
import { type Card, type Nat, networkCard, userCard } from './cards.ts'
import { homeOf } from './container.ts'
import { groupsNamed, isUnified, killGroups, removeGroups } from './groups.ts'
import { type Planned, planOf, writePlan } from './plan.ts'
import { IDS } from './runc-config.ts'
import { checkRoom } from './room.ts'
import { checkStart, type Offered } from './start-check.ts'
import { findDevices } from './shared-devices.ts'
import type { SharedMemory } from './shared-memory.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { sharesMemory } from '../../vm/containers/container-limits.ts'
import { isOnLink } from '../../vm/nic-rules.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { ownAddresses } from '../common/guest-server.ts'
import { nodeOf } from '../common/host-offers.ts'
import { defaultInterface, subnetsOf } from '../network/linux/lan.ts'
import { type Member, membersOf } from '../../vm/containers/container-members.ts'
import { portOf } from '../network/linux/bridge-ports.ts'
import { emptyingOf } from '../qemu/disks/folder/emptying.ts'
import { forwardsOf, hasNat } from '../../vm/forwards.ts'
import { portInUse } from '../qemu/start-messages.ts'
import { because } from '../../../protocols/causes.ts'

/** mounts.pl prints these words if it cannot attach a disk. */
const NO_LOOP_DEVICE = 'its host has no loop device'

/**
 * A start fails if the file system tools in CHECKERS do no I/O for this long. There is no total limit, because they
 * take hours for a large volume and should not be interrupted.
 */
const STALL_MS = 1_800_000
const CHECKERS = /^(e2fsck|resize2fs|mke2fs)$/
const LOOK_MS = 1_000
/**
 * A command that fails within this time makes the start fail, so that the operator learns of a missing variable or a
 * wrong argument.
 */
const TRIAL_MS = 500
/** The exit status of a supervisor that has failed. The last line of its log has the reason. */
export const FAILED = 3
/** How long to wait for killed processes, which may have to free much memory. */
const END_MS = 30_000
/**
 * Mount propagation is `slave`, so that a file system which the host unmounts later does not stay mounted in the
 * supervisor's namespace.
 */
const UNSHARE = ['--mount', '--propagation=slave', '--pid', '--kill-child']
const SUPERVISOR = join(import.meta.dirname, 'supervisor.pl')

export type Host = Offered & {
  readonly settingsOf: (machine: QemuMachine, slot: number) => Promise<ContainerSettings>
  /** The common group of the containers that reserve less than their limit. */
  readonly shared?: SharedMemory
  /** Is called with 1 before a start can run a process of the container, and with -1 once it has proved not to have. */
  readonly countRun?: (vm: VmId, change: 1 | -1) => void
  readonly taps?: Taps
  readonly loopback?: LoopbackGuard | undefined
  readonly work: WorkInProgress
}

/**
 * Starts a container, and resolves once its command has started. The command may already have ended.
 * @param isIdle Only mount the container's disks, until it is killed.
 */
export async function startContainer(
  config: QemuMachine,
  folder: MachineFolder,
  host: Host,
  isIdle = false,
): Promise<{ record: MachineRecord; processes: Processes }> {
  const machine = isIdle ? { ...config, spec: withoutLinks(config.spec) } : config
  const { epoch, name, spec, vm } = machine
  await checkStart(spec, host)
  await claimFolder(machine, folder)
  const members: Planned[] = []
  for (const member of membersOf(spec)) {
    const settings = await host.settingsOf(machine, member.slot)
    const command = must(
      processOf(
        settings,
        { ...spec, container: member.keys, name },
        spec.cloudInit?.userData,
        member.sidecar,
      ),
    )
    if (Math.max(command.user.uid, ...command.user.groups) >= IDS.size)
      throw qemuFailure(name, `its user and groups need ids below ${IDS.size}, or \`isolation: vm\``)
    members.push({ ...member, command, emptying: emptyingOf(machine, member.slot) })
  }
  const nat = await natOf(machine, folder, host)
  const cards = await cardsOf(machine, host, nat)
  await host.links?.filter(vm, spec, false)
  const devices = findDevices(spec, host.devices ?? {})
  const disks = await Promise.all(machine.disks.map((disk) => withAccess(disk, 'qemu-storage-daemon')))
  const token = randomUUID()
  const groupName = `godwit-${vm}-${token.slice(0, 8)}`
  const shared = sharesMemory(spec) && !isIdle ? host.shared : undefined
  await shared?.limit(true)
  const groups = groupsNamed(shared ? `${shared.name}/${groupName}` : groupName)
  // With cgroup v1 the keeper stays in the peer's cgroups, because runc must create the container's cgroups below
  // those.
  const own = isUnified() ? await makeGroup(`${groupName}-keeper`) : { folder: '' }
  const cgroup = 'folder' in own ? own.folder : ''
  const record: MachineRecord = {
    version: 1,
    vm,
    name,
    epoch,
    qmp: folder.qmp,
    cgroup,
    groups: groups.folders,
    natGroup: nat?.group,
    startedAt: new Date().toISOString(),
    served: servedAmong(disks),
    spec: writeSpec(withoutUserData(spec)),
    ...(isIdle && { isIdle }),
    ...(devices.length > 0 && { sharedDevices: devices }),
  }
  try {
    await writeRecord(folder, record, token)
    await host.loopback?.cover(folder, record)
    await mkdir(dirname(folder.socket('console')), { recursive: true, mode: 0o700 })
    const setuidFolders = await setuidFoldersOf(machine, host)
    const plan = planOf(
      { ...machine, disks },
      {
        folder,
        members,
        cards,
        groups,
        folders: host.folders,
        setuidFolders,
        isIdle,
        devices,
        ...hostFacts(),
      },
    )
    await writeFile(folder.file('plan'), writePlan(plan), { mode: 0o600 })
    const args = [...UNSHARE, 'perl', SUPERVISOR, folder.file('plan')]
    if (!isIdle) host.countRun?.(vm, 1)
    const { processes } = await startKeeper({ folder, name, token, cgroup, program: 'unshare', args })
    const runs = (): boolean => existsSync(join(homeOf(processes), 'started'))
    const isOver = await host.work.track(vm, 'checking', (onProgress) =>
      whileChecking(processes.guest.pid, onProgress, async () => runs() || !(await isAlive(processes.guest))),
    )
    const hasRun = runs() || (await messages(folder)).includes('started')
    // The failure of a command with `restart: no` is reported as its end, because a failed start is tried again.
    const hasTrial = !isIdle && spec.container?.restart !== 'no'
    if (hasRun && !(hasTrial && (await failsAtOnce(folder)))) return { record, processes }
    await signalProcess(processes.guest, 'SIGKILL')
    if (!isIdle && (await messages(folder)).includes('not run')) host.countRun?.(vm, -1)
    // The supervisor prints the text that its plan has for the step that failed.
    const planned = forwardsOf(machine.spec.nics).map((forward) => portInUse(name, forward))
    throw await startFailure(
      folder,
      name,
      isOver
        ? 'its supervisor has ended'
        : `the check of its disks has stood still for ${STALL_MS / 60_000} minutes`,
      (line) =>
        line.includes(NO_LOOP_DEVICE)
          ? because('host-lacks', line)
          : planned.find(({ why }) => line.includes(why)),
    )
  } catch (error) {
    if (await revokePermit(folder, LOCK_SECONDS)) await clearAway(folder, record)
    throw error
  }
}

/** Returns the spec of a container that is only mounted. It needs no NIC and no device. */
function withoutLinks({ container, sidecars, ...spec }: VmSpec): VmSpec {
  const bare = ({ devices: _devices, ...keys }: Member['keys']): Member['keys'] => keys
  const others =
    sidecars && Object.fromEntries(Object.entries(sidecars).map(([name, keys]) => [name, bare(keys)]))
  return { ...spec, nics: [], container: bare(container ?? {}), sidecars: others }
}

const hostFacts = () => ({
  arch: process.arch,
  zoneFile: nodeOf('/etc/localtime'),
  hostAddress: (
    subnetsOf(defaultInterface() ?? '')[0] ?? ownAddresses().find((each) => /^(?!127\.)\d+\./.test(each))
  )?.split('/')[0],
})

/**
 * Polls `isOver`, and reports the progress of file system checks meanwhile.
 * @returns True once `isOver` is true, or false after STALL_MS without progress.
 */
async function whileChecking(
  pid: number,
  onProgress: OnProgress,
  isOver: () => Promise<boolean>,
): Promise<boolean> {
  let last = { bytes: 0, atMs: performance.now() }
  while (!(await poll(LOOK_MS, isOver))) {
    const bytes = await bytesMovedBelow(pid, CHECKERS)
    if (bytes > 0 && bytes !== last.bytes) {
      last = { bytes, atMs: performance.now() }
      onProgress(bytes, 0)
    }
    if (performance.now() - last.atMs > STALL_MS) return false
  }
  return true
}

async function failsAtOnce(folder: MachineFolder): Promise<boolean> {
  await poll(TRIAL_MS, async () => (await readExit(folder)) !== undefined)
  return (await readExit(folder)) === FAILED
}

async function claimFolder({ disks, epoch, name }: QemuMachine, folder: MachineFolder): Promise<void> {
  await checkRoom(dirname(disks[0]?.path ?? folder.path))
  await mkdir(folder.path, { recursive: true, mode: 0o700 })
  if (!(await revokePermit(folder, LOCK_SECONDS))) throw wrongState(name, 'running', 'started')
  const newest = await newestEpoch(folder)
  if (newest !== undefined && compareEpochs(newest, epoch) > 0) throw staleEpoch(name, newest, epoch)
}

/** Returns the container's writable folders of the host in which a setuid program would take effect. */
async function setuidFoldersOf({ spec }: QemuMachine, { folders }: Host): Promise<string[]> {
  const found: string[] = []
  for (const name of foldersOf(spec)) {
    const { isReadOnly, path } = readHostFolder(folders[name] ?? '')
    const real = await realpath(path).catch(() => path)
    if (!isReadOnly && honoursSetuid(await readFile('/proc/self/mountinfo', 'utf8'), real)) found.push(name)
  }
  return found
}

/**
 * Returns how a container's slirp4netns is kept from the host's loopback. It needs nftables, because slirp4netns itself
 * closes only the gateway's address, and delivers a packet that the container addresses to 127.0.0.1.
 */
async function natOf(
  { spec }: QemuMachine,
  folder: MachineFolder,
  { loopback }: Host,
): Promise<Nat | undefined> {
  if (loopback === undefined || !hasNat(spec)) return undefined
  const hasOpenGateway = loopback.loopbackPorts.length > 0 && (await loopback.means()).whyNoRule === undefined
  return { group: guestIdOf(await realpath(folder.path)), hasOpenGateway }
}

function cardsOf({ name, spec, vm }: QemuMachine, { links, taps }: Host, nat?: Nat): Promise<Card[]> {
  const cards = spec.nics.map(async (written, index): Promise<Card> => {
    const nic = { ...written, index, mac: written.mac ?? macOf(vm, index) }
    const { network } = nic
    if (network !== undefined) {
      const refuse = (why: string): Promise<never> =>
        Promise.reject(qemuFailure(name, `network ${network}: ${why}`))
      if (taps === undefined)
        throw qemuFailure(name, `network ${network}: this host has no routers`, { code: 'host-lacks' })
      return networkCard(nic, await taps.vethOf(vm, network).catch((error: Error) => refuse(error.message)))
    }
    if (!isOnLink(nic)) return { ...userCard(nic), nat }
    const link = (await links?.linkOf(nic)) ?? { bridge: nic.bridge ?? '' }
    if ('parent' in link) return { ...nic, ...link, mtu: portOf({ bridge: link.parent }).mtu }
    const { bridge } = link
    const port = {
      ...portOf({ ...nic, bridge }),
      name: links?.portName(vm, index) ?? `gwc${randomUUID().slice(-10)}`,
    }
    if (port.mtu === 0)
      throw qemuFailure(name, `its host has no bridge ${bridge}`, { code: 'no-bridge', bridge })
    return { ...nic, mtu: port.mtu, port }
  })
  return Promise.all(cards)
}

/**
 * Kills a container's leftover processes, and removes its cgroups and its machine record, after the child of its keeper
 * has ended.
 * @returns False if a process of the container is still left.
 */
export async function clearAway(
  folder: MachineFolder,
  { cgroup, groups = [] }: MachineRecord,
): Promise<boolean> {
  if (!(await poll(END_MS, () => !killGroups(groups)))) return false
  await removeGroups(groups)
  void removeGroup(cgroup)
  await rm(folder.file('plan'), { force: true }).catch(() => {})
  await closeRecord(folder)
  return true
}
