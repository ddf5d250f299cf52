/** Checks a workload against what a host offers: its folders and devices, its LAN, and firewall rules on its bridges. */
import type { Abilities } from '../../protocols/telemetry/messages.ts'
import { firstDefined } from '../base/collections.ts'
import { isShared } from '../base/config/device-address.ts'
import { DEFAULT_PROJECT } from '../state/access/projects.ts'
import { homeOf } from '../state/mesh.ts'
import { allDevicesOf, foldersOf, LAN, sharedDevicesOf } from '../vm/host-offers.ts'
import { hasRules } from '../vm/nic-rules.ts'
import type { VmSpec } from '../vm/spec/spec.ts'
import { specOf } from '../vm/spec/stored-spec.ts'
import type { Host, PlaceRequest } from './request.ts'

type Offer = NonNullable<Abilities['offers']>[number]

const FOLDER = 'folder'

const isOfferedTo = ({ projects }: Pick<Offer, 'projects'>, project = DEFAULT_PROJECT): boolean =>
  projects.includes('*') || projects.includes(project)

const howToOffer = (name: string, { project = DEFAULT_PROJECT }: VmSpec): string =>
  `to project ${project}: add \`offeredTo: { ${name}: [${project}] }\` to its configuration`

const deviceNamed = ({ offers = [] }: Abilities, name: string): Offer | undefined =>
  offers.find((offer) => offer.name === name && offer.kind !== FOLDER)

export function whyNoSharedDevice(spec: VmSpec, has: Abilities): string | undefined {
  const misfit = spec.devices?.find((name) => isShared(deviceNamed(has, name)?.kind))
  if (misfit !== undefined) return `gives its device ${misfit} only to containers on its own kernel`
  return firstDefined(sharedDevicesOf(spec), (name) => {
    const offer = deviceNamed(has, name)
    if (offer === undefined) return `has no device ${name}: add it to \`devices\` in its configuration`
    if (!isShared(offer.kind))
      return `gives its device ${name} only to a VM; a container gets USB devices with \`isolation: vm\`, or a stick by its path`
    return offer.fault && `cannot give its device ${name}: ${offer.fault}`
  })
}

export const whyNoLink = (spec: VmSpec, { lan, noFilter }: Abilities): string | undefined =>
  firstDefined(spec.nics, (nic) => {
    if (nic.kind !== 'lan' && !hasRules(nic)) return undefined
    if (lan === undefined) return 'runs a version without `--nic lan` and without rules for NICs'
    if (nic.kind === 'lan' && lan.lacks !== undefined) return `cannot put a guest on its LAN: ${lan.lacks}`
    if (nic.kind === 'lan' && nic.byPermission && !isOfferedTo(lan, spec.project))
      return `does not offer its LAN ${howToOffer(LAN, spec)}`
    if (!hasRules(nic)) return undefined
    if (nic.kind === 'lan' && !lan.isBridge)
      return 'cannot filter a NIC on its LAN, because it has no bridge there'
    return noFilter && `cannot filter a NIC: ${noFilter}`
  })

/** Refuses a folder, a device or the LAN that the host does not offer to the VM's project. A VM keeps what it has there. */
export function whyNotOffered(host: Host, request: PlaceRequest): string | undefined {
  const { lan, offers = [] } = host.published?.abilities ?? {}
  if (request.spec === undefined || request.isParked === true) return undefined
  const spec = specOf({ spec: request.spec })
  const own = host.logs?.site.vms[request.id ?? '']
  const before = own?.host === host.id && specOf(own).project === spec.project ? specOf(own) : undefined
  const takes = ({ kind, name }: Offer, of: VmSpec | undefined): boolean =>
    of !== undefined && (kind === FOLDER ? foldersOf(of) : allDevicesOf(of)).includes(name)
  const denied = offers.find(
    (each) => takes(each, spec) && !takes(each, before) && !isOfferedTo(each, spec.project),
  )
  if (denied !== undefined) return `does not offer ${denied.name} ${howToOffer(denied.name, spec)}`
  const isOnLan = own === undefined && spec.nics.some(({ kind }) => kind === 'lan')
  return isOnLan && lan && !isOfferedTo(lan, spec.project) && isFromLimitedSite(host, request)
    ? `takes a VM from a limited site onto its LAN only if it offers that ${howToOffer(LAN, spec)}`
    : undefined
}

/** Whether another site, which is limited, has written the VM's spec last. */
function isFromLimitedSite({ id, logs }: Host, { id: vm, original = vm }: PlaceRequest): boolean {
  if (logs === undefined || original === undefined) return false
  const { site } = homeOf(logs.mesh, original)
  return site !== logs.mesh.peers[id]?.site && logs.mesh.sites[site]?.limits !== undefined
}

/** Records which of a spec's devices are serial sticks or disks, on the hosts that have devices of their names. */
export function withPins(spec: VmSpec, hosts: readonly (Abilities | undefined)[]): VmSpec {
  const { pinnedBy: before = [], ...rest } = spec
  const pinnedBy = allDevicesOf(spec).filter((name) => {
    const kinds = hosts.flatMap((has) => (has && deviceNamed(has, name)?.kind) ?? [])
    return kinds.length === 0
      ? before.includes(name)
      : kinds.some((kind) => kind === 'serial' || kind === 'disk')
  })
  return pinnedBy.length === 0 ? rest : { ...rest, pinnedBy }
}
