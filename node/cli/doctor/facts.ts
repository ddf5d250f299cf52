/**
 * Collects facts about this host for the checks of `godwit doctor` (node/cli/doctor/checks.ts). It leaves nothing
 * changed, and uses the network only for DNS.
 */
import { lookup } from 'node:dns/promises'
import { existsSync, statSync, statfsSync } from 'node:fs'
import { hostname } from 'node:os'
import { dirname, join } from 'node:path'
import { lacksInodesAt } from '../../../storage/files/system/inodes.ts'
import type { DialBack, PeerView, SiteView, StatusView } from '../../rpc/views.ts'
import type { Config } from '../../base/config/config.ts'
import type { Facts } from './checks.ts'
import { hostAbilities } from '../../drivers/qemu/abilities.ts'
import { clockState } from '../../drivers/qemu/host-clock.ts'
import { procFacts } from '../../observation/proc.ts'
import { strandedVlans } from '../../drivers/network/linux/bridge-ports.ts'
import { deniedBridges } from '../../drivers/network/bridges.ts'
import { reasonsForRoot } from '../../drivers/qemu/launch.ts'
import { probe, whyTooOld } from '../../drivers/qemu/probe.ts'
import { whyNoContainers } from '../../drivers/container/needs.ts'
import { hasGuestfish } from '../../drivers/qemu/guestfish.ts'
import { COPY_TOOLS, GUEST_TOOLS, missingTools, runTool } from '../../drivers/common/tools.ts'
import { takes } from '../../vm/forwards.ts'
import type { Session } from '../session.ts'
import { within } from '../../endpoints/control/deadline.ts'
import { networkFacts } from './networks.ts'
import { unless } from '../failures.ts'
import { mainArch, mainProgram } from '../../drivers/qemu/architectures.ts'
import { programAt } from '../../drivers/program/calls.ts'
import { checkDevices } from '../../drivers/qemu/devices/scan.ts'
import { installedFirmware } from '../../drivers/qemu/firmware/firmware.ts'
import { readFlash } from '../../drivers/qemu/firmware/firmware-files.ts'
import { lacksNewCertificates } from '../../drivers/qemu/firmware/secure-boot.ts'
import { findMeans } from '../../drivers/common/loopback-means.ts'
import { LoopbackTable } from '../../drivers/common/loopback-table.ts'
import { readHostFolder } from '../../vm/host-offers.ts'
import { mayHaveJoinFiles } from '../boxes/join-files.ts'
import { absenceOf } from '../../cluster/data-folder/absence.ts'
import { tryWebAddresses } from './paths.ts'
import { storagePlaces } from './storage-places.ts'

const TOOL_MS = 5_000
/** The timeout of a DNS lookup. The system's resolver would retry an unresponsive name server several times. */
const LOOKUP_MS = 4_000
/** The most host names from peers' addresses that are resolved, because a large mesh has many. */
const NAMES_MAX = 16
/** The file system types that statfs reports for tmpfs and ramfs. */
const MEMORY_TYPES = new Set([0x01021994, 0x858458f6])

export async function factsOf(session: Session, config: Config): Promise<Facts> {
  const { dataDir } = config
  const known = await unless(['DAEMON_UNREACHABLE'], askPeer(session))
  const absence = known === undefined ? absenceOf(config) : undefined
  const missing = missingTools([mainProgram(), ...GUEST_TOOLS])
  const [accelerator, qemu, isClockSynchronised, names, webTrials] = await Promise.all([
    acceleratorOf(config, known?.status),
    missing.length > 0 ? '' : qemuVersion(),
    clockState(),
    resolveNames(config, known?.peers ?? []),
    tryWebAddresses(known?.peers ?? []),
  ])
  const host = procFacts({ folder: existing(dataDir) })
  const { bridges: found, hardware = [], uefi, vlans } = hostAbilities(undefined)
  const denied = deniedBridges([...new Set([...found, ...config.bridges])])
  const stranded = await Promise.all(
    vlans.map(async (bridge) =>
      (await strandedVlans(bridge).catch(() => [])).map((vlan) => [bridge, vlan] as const),
    ),
  )
  const canTry =
    process.getuid?.() === 0 && missing.length === 0 && accelerator.name !== 'none' && absence === undefined
  return {
    dataDir,
    peer: known ?? (absence !== undefined || existsSync(join(dataDir, 'store')) ? 'stopped' : 'new'),
    absence,
    places: await storagePlaces(config, absence !== undefined),
    isLimited: known?.sites.some(({ limited, name }) => Boolean(limited) && name === known.status.site),
    mayBeJoining: await mayHaveJoinFiles(config.joinDir),
    trustedSites: known?.sites.flatMap(({ limited, name, peers }) => (limited || peers === 0 ? [] : name)),
    office: known && { ...known, ownSite: known.status.site },
    missingTools: missing,
    missingForCopies: missingTools(COPY_TOOLS),
    qemu,
    tooOld: whyTooOld(qemu),
    uefi: mainArch() === 'arm64' ? hardware.includes('arm64-uefi') : uefi,
    isArm64: mainArch() === 'arm64',
    lacksTpm: !hardware.includes('tpm'),
    hasOldKeys: lacksNewCertificates(
      await readFlash(installedFirmware({ secureBoot: true })?.variables ?? ''),
    ),
    whyNoContainers: whyNoContainers(),
    missingConverters: missingTools(['skopeo', 'umoci', 'mkfs.erofs']).map((each) => each.package),
    hasGuestfish: hasGuestfish(),
    accelerator,
    whyRoot: canTry
      ? await reasonsForRoot(existing(dataDir), found.length > 0).catch(() => undefined)
      : undefined,
    nat: isPeersUser(dataDir) ? await findMeans(new LoopbackTable(dataDir)) : undefined,
    bridges: { wanted: config.bridges, found, denied, stranded: stranded.flat() },
    folders: Object.entries(config.folders).map(folderFacts),
    devices: await checkDevices(config.devices),
    ports: portsOf(config).map(({ address, key, port }) => {
      const forward = { protocol: 'tcp' as const, address, port, guestPort: 0 }
      return { key, port, isTaken: host.listeners().some((listener) => takes(listener, forward)) }
    }),
    programs: await Promise.all(
      Object.entries(config.runtimes).map(async ([runtime, path]) => ({
        runtime,
        lacks: (await programAt(path).describe()).lacks,
      })),
    ),
    isClockSynchronised,
    disk: {
      ...host.disk(),
      isMemory: isInMemory(existing(dataDir)),
      lacksInodes: lacksInodesAt(existing(dataDir)),
    },
    names,
    webTrials,
    networks:
      known &&
      (await networkFacts(
        session,
        known.peers.find(({ name, site }) => name === known.status.peer && site === known.status.site),
      )),
  }
}

type Known = {
  readonly status: StatusView
  readonly dialBacks: readonly DialBack[]
  readonly peers: readonly PeerView[]
  readonly sites: readonly SiteView[]
  readonly recoveryKey: string
}

async function askPeer(session: Session): Promise<Known> {
  const status = await session.get('status')
  const peers = await session.get('peer.list')
  const sites = await session.get('site.list')
  const key = await unless(['NOT_FOUND'], session.get('recovery-key.show'))
  const dialBacks = await session.get('peer.dial-backs')
  return { status, peers, sites, recoveryKey: key?.fingerprint ?? '', dialBacks }
}

async function acceleratorOf(config: Config, status: StatusView | undefined): Promise<Facts['accelerator']> {
  if (config.driver === 'none') return { name: 'none', why: '', isWitness: config.witness }
  if (config.driver === 'tcg') return { name: 'tcg', why: 'the configuration says driver: tcg' }
  // The peer caches the result of its own KVM probe in this file.
  const probed = await probe(join(config.dataDir, 'machines', 'probe.json'))
  return status?.driver === 'kvm' ? { name: 'kvm', why: '' } : { name: probed.accelerator, why: probed.why }
}

function folderFacts([name, written]: [string, string]): NonNullable<Facts['folders']>[number] {
  const { path } = readHostFolder(written)
  return { name, path, isMissing: !existsSync(path) }
}

/** Returns whether this command has the peer's rights, so that its trials tell what the peer can do. */
const isPeersUser = (dataDir: string): boolean => statSync(existing(dataDir)).uid === process.getuid?.()

async function qemuVersion(): Promise<string> {
  const { stdout } = await runTool(mainProgram(), ['--version'], TOOL_MS)
  return (stdout.split('\n')[0] ?? '').replace(/^QEMU emulator version/, 'QEMU')
}

type Port = { readonly key: string; readonly address: string; readonly port: number }

function portsOf({ bulkListen, http, joinListen, listen, webSocket }: Config): Port[] {
  const rows = Object.entries({ listen, joinListen, bulkListen }).flatMap(([key, addresses]) =>
    addresses.map((text) => ({ key, text })),
  )
  const ports = rows.map(({ key, text }) => {
    const [, kind, host = '', , port = ''] = text.split('/')
    return { key, address: kind === 'ip4' && host !== '0.0.0.0' ? host : '', port: Number(port) }
  })
  const servers = {
    'http.listen': http.listen,
    'webSocket.listen': webSocket.url === 'off' ? '' : webSocket.listen,
  }
  for (const [key, text] of Object.entries(servers)) {
    const [, address = '', port = ''] = /^(.*):(\d+)$/.exec(text) ?? []
    ports.push({ key, address, port: Number(port) })
  }
  const all = ports.filter((each) => each.port > 0)
  // Duplicates are removed, because the IPv4 and IPv6 addresses share a port.
  return [...new Map(all.map((each) => [JSON.stringify(each), each])).values()]
}

const nameIn = (address: string): string[] => /^\/dns[46]?\/([^/]+)/.exec(address)?.slice(1) ?? []

async function resolveNames({ announce }: Config, peers: readonly PeerView[]): Promise<Facts['names']> {
  const named = new Map<string, string>([[hostname(), '']])
  const own = announce.map((address) => ({ address, of: 'this peer' }))
  const others = peers.flatMap(({ addresses, name }) => addresses.map((address) => ({ address, of: name })))
  for (const { address, of } of [...own, ...others])
    for (const name of nameIn(address)) if (!named.has(name) && named.size < NAMES_MAX) named.set(name, of)
  return Promise.all([...named].map(async ([name, of]) => ({ name, of, isResolved: await resolves(name) })))
}

function resolves(name: string): Promise<boolean> {
  const found = lookup(name).then(Boolean, () => false)
  return within(LOOKUP_MS, found, () => false)
}

/** Returns `folder` if it exists, or else its nearest existing ancestor. */
const existing = (folder: string): string =>
  existsSync(folder) || folder === dirname(folder) ? folder : existing(dirname(folder))

function isInMemory(folder: string): boolean {
  try {
    return MEMORY_TYPES.has(statfsSync(folder).type)
  } catch {
    return false
  }
}
