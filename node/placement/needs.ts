/**
 * Compares what a VM's spec needs of a host with what the host has: machine layout, firmware, CPU features, bridges, networks. Placement
 * uses it to choose a host (filters.ts), and the destination of a move to refuse a VM before any data is sent.
 */
import { vlanBridge } from '../vm/vlans.ts'
import { overlaps } from '../../protocols/ipv4.ts'
import { HOST_BRIDGES_MAX } from '../../protocols/limits.ts'
import type { Words } from '../../protocols/wording/phrases.ts'
import type { Abilities } from '../../protocols/telemetry/messages.ts'
import type { MeshState } from '../state/mesh.ts'
import { networkNamed } from '../state/networks.ts'
import { BASE_MODEL, CPU_LEVELS } from '../vm/cpu-levels.ts'
import type { VmSpec } from '../vm/spec/spec.ts'
import { keysOfNewer, specOf, unsupportedIn } from '../vm/spec/stored-spec.ts'
import { firstDefined } from '../base/collections.ts'
import type { Host, PlaceRequest } from './request.ts'
import { driverOf, QEMU, sharesKernel } from '../vm/runtimes.ts'
import { hasNat } from '../vm/forwards.ts'
import { hasRules } from '../vm/nic-rules.ts'
import { whyNoLink, whyNoSharedDevice } from './host-offers.ts'
import { foldersOf, sharedDevicesOf } from '../vm/host-offers.ts'

type Need = (spec: VmSpec, has: Abilities, mesh: MeshState | undefined) => Words | undefined

const runtimeNeeded: Need = (spec, { arch, runtimes = [] }) => {
  const name = driverOf(spec)
  if (name === QEMU) return undefined
  const found = runtimes.find((each) => each.name === name)
  if (found === undefined) return `has no runtime ${name}`
  if (found.lacks !== undefined) return `cannot use runtime ${name}: ${found.lacks}`
  const wanted = spec.arch === 'arm64' ? 'aarch64' : 'x86_64'
  return sharesKernel(spec) && arch !== wanted ? `is ${arch}, and the container is for ${wanted}` : undefined
}

/**
 * One row for each name that hosts publish in `hardware`: which QEMU guests need the item, its description, and its
 * Debian package.
 */
const HARDWARE: readonly (readonly [
  name: string,
  isNeeded: (spec: VmSpec) => boolean,
  what: string,
  from: string,
])[] = [
  ['x86-64', ({ arch }) => arch !== 'arm64', 'QEMU for x86-64 guests', 'qemu-system-x86'],
  ['arm64', ({ arch }) => arch === 'arm64', 'QEMU for arm64 guests', 'qemu-system-arm'],
  [
    'arm64-uefi',
    ({ arch, firmware }) => arch === 'arm64' && firmware === 'uefi',
    'firmware for arm64 guests',
    'qemu-efi-aarch64',
  ],
  ['secure-boot', ({ secureBoot }) => secureBoot === true, 'firmware with Secure Boot', 'ovmf'],
  ['tpm', ({ tpm }) => tpm === true, 'TPM for guests', 'swtpm'],
  ['virtiofs', ({ mounts }) => mounts !== undefined, 'virtiofsd that runs as root', 'virtiofsd'],
]

export const hardwareNeeded = (spec: VmSpec, { hardware = ['x86-64'] }: Abilities): string | undefined =>
  firstDefined(driverOf(spec) === QEMU ? HARDWARE : [], ([name, isNeeded, what, from]) =>
    isNeeded(spec) && !hardware.includes(name)
      ? `has no ${what}: install the package ${from} there`
      : undefined,
  )

const NEEDS: readonly Need[] = [
  runtimeNeeded,
  (spec, { folders = [] }) =>
    firstDefined(foldersOf(spec), (name) =>
      folders.includes(name)
        ? undefined
        : `has no folder ${name}: add it to \`folders\` in its configuration`,
    ),
  whyNoSharedDevice,
  whyNoLink,
  hardwareNeeded,
  ({ machine = 1 }, { machines }) =>
    machines.includes(machine) ? undefined : { say: 'no-layout', layout: machine },
  ({ arch, firmware, secureBoot }, { uefi }) =>
    firmware === 'uefi' && (arch ?? secureBoot) === undefined && !uefi ? { say: 'no-uefi' } : undefined,
  ({ cpuModel, machine = 1 }, { v2 }) =>
    machine > 1 && cpuModel === BASE_MODEL && !v2 ? { say: 'no-v2' } : undefined,
  ({ cpuModel }, { cpuLevels = [] }) =>
    CPU_LEVELS.has(cpuModel) && !cpuLevels.includes(cpuModel)
      ? { say: 'no-cpu-level', level: cpuModel, best: cpuLevels.at(-1) ?? 'kvm64' }
      : undefined,
  ({ nics }, { bridges, vlans }) => {
    // A host with more than HOST_BRIDGES_MAX bridges publishes only some of them, so a missing name proves nothing.
    if (bridges.length >= HOST_BRIDGES_MAX) return undefined
    for (const { bridge, vlan } of nics) {
      if (bridge === undefined) continue
      if (!bridges.includes(bridge)) return { say: 'no-bridge', name: bridge, has: bridges.join(' ') }
      if (vlan !== undefined && !vlans.includes(bridge) && !bridges.includes(vlanBridge(bridge, vlan)))
        return { say: 'no-vlans', name: bridge }
    }
    return undefined
  },
  ({ nics }, { deniedBridges = [] }) =>
    firstDefined(nics, ({ bridge = '' }) =>
      deniedBridges.includes(bridge)
        ? `does not allow guests on bridge ${bridge}: as root there, type \`mkdir -p /etc/qemu && echo 'allow ${bridge}' >> /etc/qemu/bridge.conf\``
        : undefined,
    ),
  ({ nics }, { networks }, mesh) =>
    firstDefined(nics, ({ network: name }) => {
      if (name === undefined || networks === undefined) return undefined
      const network = mesh && networkNamed(mesh, name)
      const why = whyNoNetwork(network ?? { name }, networks)
      // Installing the programs for networks would not help if the mesh has no such network.
      return why && mesh && !network ? `knows no network ${name}; ${bridgeAdvice(name)}` : why
    }),
]

/** The advice for a NIC that names an unknown network, as `--nic vmbr0` does. */
export const bridgeAdvice = (name: string): string => `for a bridge of the host, write --nic bridge=${name}`

export function whyNoNetwork(
  { name, subnet }: { readonly name: string; readonly subnet?: string },
  { lacks, lans }: NonNullable<Abilities['networks']>,
): string | undefined {
  if (lacks.includes('root')) return `has a peer without the rights of root, which network ${name} needs`
  if (lacks.length > 0) return `lacks programs for network ${name}: apt-get install ${lacks.join(' ')}`
  const lan = lans.find((each) => subnet !== undefined && overlaps(each, subnet))
  return lan && `has the LAN ${lan}, which overlaps network ${name} (${subnet})`
}

/**
 * Refuses a new guest behind NAT on a host whose loopback it could reach. A VM that moves or comes back from a loss is
 * not refused, because it would otherwise stay down; it is reported as a problem.
 */
export function whyNoNat({ published }: Host, { isNew, spec }: PlaceRequest): string | undefined {
  const lack = published?.abilities?.noNatRule
  if (lack === undefined || isNew !== true || spec === undefined) return undefined
  const parsed = specOf({ spec })
  if (!hasNat(parsed)) return undefined
  const refusal = `cannot keep a guest behind NAT from its loopback: ${lack.why}`
  if (sharesKernel(parsed)) return refusal
  if (driverOf(parsed) !== QEMU || lack.whyNoPasst === undefined) return undefined
  return [refusal, lack.whyNoPasst].filter(Boolean).join('; ')
}

export function whyNoMember({ id, logs }: Host, { spec }: PlaceRequest): string | undefined {
  const site = logs?.mesh.sites[logs.mesh.peers[id]?.site ?? '']
  if (logs === undefined || spec === undefined || site?.limits === undefined) return undefined
  return firstDefined(specOf({ spec }).nics, ({ network = '' }) => {
    const found = networkNamed(logs.mesh, network)
    if (found === undefined || site.limits?.networks.includes(found.id)) return undefined
    return `is not on network ${network}: at a trusted site, godwit site grant ${site.name} --network ${network}`
  })
}

/** Returns the parts of a spec that `NEEDS` reads. VMs for which these are equal are compared with the hosts only once. */
export const needsOf = ({
  arch,
  cpuModel,
  firmware,
  isolation,
  machine,
  nics,
  runtime,
  secureBoot,
  tpm,
  ...rest
}: VmSpec): unknown => [
  [foldersOf(rest), sharedDevicesOf(rest), rest.project],
  [runtime, isolation, arch],
  machine,
  [firmware, secureBoot, tpm],
  cpuModel,
  nics.map((nic) => [nic.kind, nic.bridge, nic.vlan, nic.network, nic.byPermission, hasRules(nic)]),
]

/** Matches the spec keys that a site accepts only once all of its hosts know them (node/vm/spec/spec-levels.ts). */
const GATED =
  /^(protect|health|watchdog|placement|project|devices|pool|tags|services|os|uuid|cloudInit\.(isClone|run|revokedKeys)|disks\[\d+\]\.bus|nics\[\d+\]\.(model|network|rateMbit))$/

/**
 * Returns why a host cannot run the VM, or undefined if it can.
 *
 * @param has The host's abilities. A host that has published none, for example because it has just started, is trusted
 * only with the keys that every release knows.
 */
export function whyUnable(spec: string, has: Abilities | undefined, mesh?: MeshState): Words | undefined {
  if (has === undefined) {
    const key = keysOfNewer({ spec }).find((each) => !GATED.test(each))
    return key === undefined ? undefined : { say: 'not-announced', key }
  }
  const parsed = specOf({ spec })
  return firstDefined(NEEDS, (need) => need(parsed, has, mesh))
}

/**
 * Returns why this host cannot run the VM. Unlike `whyUnable`, it can also tell which spec keys its release does not
 * support.
 */
export function whyUnableHere(spec: string, has: Abilities | undefined, mesh: MeshState): Words | undefined {
  if (has === undefined) return undefined
  const [key] = unsupportedIn({ spec })
  return key === undefined ? whyUnable(spec, has, mesh) : { say: 'no-key', key }
}
