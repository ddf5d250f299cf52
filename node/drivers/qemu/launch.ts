/**
 * Builds the command with which this host launches a guest's QEMU. These choices are invisible to the guest, so each
 * host uses whatever it supports:
 *
 *   nat-filter.pl ──▶ shared-folder.pl ──▶ macvtap.pl ──▶ taps.pl ──▶ network-taps.pl ──▶ confine.sh ──▶ tpm.ts ──▶ QEMU
 *
 * That is one process, which becomes each program in turn.
 *
 *   bridges are joined before QEMU starts   with Perl; otherwise QEMU's sandbox must let it run its helper, as root
 *   a user of its own (confinement.ts)      if the peer runs as root and may make mount namespaces
 *   passt for NICs behind NAT (passt.ts)    if nftables cannot keep the guest from the host's loopback
 *   the kernel moves packets (vhost-net)    under KVM, from layout 3 on (vhost.ts)
 *   direct I/O and io_uring for disks       where the kernel and the file system have them (disks/files/file-access.ts)
 */
import { realpath } from 'node:fs/promises'
import { join } from 'node:path'
import { queuesOn } from './card-queues.ts'
import { queuesOf } from './layouts/buses.ts'
import { commandLine } from './command-line.ts'
import { type Attempt, confine, tryConfinement } from './confinement.ts'
import { queueDescriptors, tapDescriptor, type Taps } from '../network/taps.ts'
import { networkJoiner } from './network-cards.ts'
import type { MachineFolder, MachineRecord } from '../common/machine-folder.ts'
import type { Accelerator, MachinePaths, QemuMachine } from './machine.ts'
import { withAccess } from './disks/files/file-access.ts'
import { servedAmong } from './disks/files/served-disks.ts'
import { programsOf } from '../common/tools.ts'
import { mainProgram, SYSTEMS } from './architectures.ts'
import { cardsOn, VHOST } from './vhost.ts'
import { tpmStarter } from './firmware/tpm.ts'
import { archOf } from '../../vm/hardware.ts'
import { hasNat } from '../../vm/forwards.ts'
import type { LoopbackGuard } from '../common/loopback-guard.ts'
import { guestIdOf, inGroup } from '../common/loopback-means.ts'
import { passtLaunch } from './passt.ts'
import type { Passed } from './devices/terms.ts'
import { macOf } from '../../vm/mac.ts'
import { isOnLink } from '../../vm/nic-rules.ts'
import { systemCalls } from '../common/system-calls.ts'
import type { Links } from '../common/links.ts'

export type Launch = {
  readonly command: readonly string[]
  /** The results of the launch that must be stored in the guest's machine record. */
  readonly recorded: Pick<
    MachineRecord,
    'cards' | 'confinement' | 'hasPasst' | 'natGroup' | 'served' | 'tpm' | 'whyRoot'
  >
}

type Host = {
  readonly folder: MachineFolder
  readonly paths: MachinePaths
  readonly accelerator: Accelerator
  readonly taps?: Taps | undefined
  readonly passed?: Passed | undefined
  readonly links?: Links | undefined
  readonly folders?: Readonly<Record<string, string>> | undefined
  readonly isArriving?: boolean
  readonly loopback?: LoopbackGuard | undefined
}

export async function launchOf(
  config: QemuMachine,
  { folder, accelerator, passed, ...host }: Host,
): Promise<Launch> {
  const { spec } = config
  const { program } = SYSTEMS[archOf(spec)]
  const isRoot = process.getuid?.() === 0
  const queues = queuesOn(config, isRoot && joinerOf([]) !== undefined, host.isArriving === true)
  const { hasQueues } = queues
  const cards: string[] = []
  const macvtaps: string[] = []
  for (const [index, nic] of spec.nics.entries()) {
    if (!isOnLink(nic)) continue
    const link = (await host.links?.linkOf(nic)) ?? {}
    if ('parent' in link) {
      macvtaps.push(...macvtapOf(index, String(link.parent), nic.mac ?? macOf(config.vm, index)))
      continue
    }
    const { bridge, vlans } = (await import('../network/linux/bridge-ports.ts')).portOf({ ...nic, ...link })
    const descriptors = queueDescriptors(index, hasQueues ? queuesOf(spec, nic) : 1)
    cards.push(
      descriptors.join(':'),
      bridge,
      vlans.join(':'),
      host.links?.portName(config.vm, index) ?? 'tap%d',
    )
  }
  await host.links?.filter(config.vm, spec, false)
  const shared =
    spec.mounts && (await import('./shared-folders.ts')).foldersLaunch(spec, host.folders ?? {}, folder)
  const joiner = cards.length === 0 ? [] : joinerOf(cards)
  const networks = await networkJoiner(config, host.taps)
  const hasTaps = cards.length + macvtaps.length + networks.length > 0 && joiner !== undefined
  const { hasVhost, cards: features } = await cardsOn(
    config,
    hasTaps && accelerator === 'kvm',
    host.isArriving === true,
  )
  const disks = await Promise.all(config.disks.map((disk) => withAccess(disk, program)))
  const start = {
    machine: { ...config, disks },
    paths: {
      ...host.paths,
      ...(hasTaps && { taps: { hasVhost, hasQueues } }),
      ...(passed?.pci && { pci: passed.pci }),
    },
  }

  const devices = [
    ...(accelerator === 'kvm' ? ['/dev/kvm'] : []),
    ...(hasVhost ? [VHOST] : []),
    ...(passed?.nodes ?? []),
  ]
  const { confined, whyRoot }: Attempt = !isRoot
    ? {}
    : joiner === undefined
      ? { whyRoot: NO_PERL }
      : await confine(start, { folder, program, devices })
  const { machine, paths } = confined ?? start
  const nat = await natLaunch(config, folder, host.loopback, confined !== undefined)
  const command = [
    ...(nat.passt?.launcher ?? []),
    ...(shared?.launcher ?? []),
    ...macvtaps,
    ...(joiner ?? []),
    ...networks,
    ...(passed?.launcher ?? []),
    ...(confined?.launcher ?? []),
    ...(nat.group === undefined ? [] : inGroup(nat.group)),
    ...(paths.tpm === undefined ? [] : tpmStarter(paths.tpm)),
    program,
    ...commandLine(machine, paths, accelerator),
    ...(passed?.args ?? []),
    ...(shared?.args ?? []),
    ...(nat.passt?.args ?? []),
  ]
  const served = servedAmong(confined?.disks ?? disks)
  return {
    command,
    recorded: {
      confinement: confined?.confinement,
      served,
      whyRoot,
      natGroup: nat.group,
      hasPasst: nat.passt && true,
      cards: [...features, ...queues.cards],
      tpm: host.paths.tpm,
    },
  }
}

/** Returns what keeps a guest behind NAT from the host's loopback. A confined QEMU has a group id of its own already. */
async function natLaunch(
  { spec }: QemuMachine,
  folder: MachineFolder,
  loopback: LoopbackGuard | undefined,
  isConfined: boolean,
): Promise<{ group?: number; passt?: ReturnType<typeof passtLaunch> }> {
  if (loopback === undefined || !hasNat(spec)) return {}
  const { passt, whyNoRule } = await loopback.means()
  if (passt !== undefined) return { passt: passtLaunch(spec, passt, loopback.loopbackPorts) }
  return isConfined || whyNoRule !== undefined ? {} : { group: guestIdOf(await realpath(folder.path)) }
}

const NO_PERL = 'a guest on a bridge needs Perl, and this host has none'

/** Returns why a guest's QEMU runs as root, or undefined if it does not. */
export const whyRootOf = ({ confinement, whyRoot }: MachineRecord): string | undefined =>
  confinement !== undefined || process.getuid?.() !== 0
    ? undefined
    : (whyRoot ?? 'an earlier version of godwit has started it')

/**
 * Returns the reasons why a peer that runs as root could not confine QEMU on this host. It tests the confinement in a
 * temporary folder in `dataDir`.
 */
export async function reasonsForRoot(dataDir: string, hasBridges: boolean): Promise<string[]> {
  const lacksPerl = hasBridges && joinerOf([]) === undefined
  return [...(await tryConfinement(dataDir, mainProgram())), ...(lacksPerl ? [NO_PERL] : [])]
}

/** Returns the command prefix (taps.pl) that connects NICs to bridges, or undefined if this host cannot run that script. */
function joinerOf(cards: readonly string[]): string[] | undefined {
  const [perl] = programsOf('perl')
  const recvmsg = systemCalls(process.arch).get('recvmsg')
  if (perl === undefined || recvmsg === undefined) return undefined
  const beside = (name: string): string => join(import.meta.dirname, name)
  return [perl, beside('taps.pl'), String(recvmsg), beside('bridge-vlan.sh'), ...cards, '--']
}

/** Returns the command prefix that gives a NIC a macvtap on the host's NIC `parent`. */
function macvtapOf(index: number, parent: string, mac: string): string[] {
  const calls = systemCalls(process.arch)
  const numbers = [calls.get('unshare'), calls.get('setns'), tapDescriptor(index)].map(String)
  return ['perl', join(import.meta.dirname, 'macvtap.pl'), ...numbers, parent, mac, '--']
}
