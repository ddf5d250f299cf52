/** Counts the memory that containers use beyond their reservations. The site's log knows only the reservations. */
import type { PeerId, VmId } from '../../protocols/ids.ts'
import type { Sample } from '../../protocols/telemetry/messages.ts'
import { reserveOf } from '../state/capacity.ts'
import type { SiteState } from '../state/site.ts'
import type { Host, PlaceRequest } from './request.ts'

const MIB = 1024 ** 2

/** Returns the MiB that a container of the site uses beyond its reservation, by the last sample of its host. */
export function excessOf(site: SiteState, id: VmId, sampleOf: (host: PeerId) => Sample | undefined): number {
  const vm = site.vms[id]
  const reserve = vm && reserveOf(vm)
  if (vm === undefined || reserve === undefined) return 0
  const usedBytes = sampleOf(vm.host)?.vms.find((each) => each.id === id)?.memoryBytes ?? 0
  return Math.max(0, Math.ceil(usedBytes / MIB) - reserve.memoryMiB)
}

/** Returns the MiB that all containers in a host's sample use beyond their reservations. */
export const excessIn = (site: SiteState, sample: Sample | undefined): number =>
  (sample?.vms ?? []).reduce((sum, { id }) => sum + excessOf(site, id, () => sample), 0)

/** Adds that memory to what the host has committed. */
export const withExcess = (host: Host): Host => ({
  ...host,
  committed: { ...host.committed, memoryMiB: host.committed.memoryMiB + (host.published?.excessMiB ?? 0) },
})

/** Refuses a container of another host that would fit with its reservation, but not with the memory that it uses. */
export function whyNoRoomForUse(host: Host, { id = '', memoryMiB }: PlaceRequest): string | undefined {
  const excessMiB = host.logs?.site.vms[id]?.host === host.id ? 0 : (host.published?.excessOf?.(id) ?? 0)
  const freeMiB = Math.max(0, host.capacity.memoryMiB - host.committed.memoryMiB)
  return excessMiB > 0 && memoryMiB + excessMiB > freeMiB
    ? `it uses ${memoryMiB + excessMiB} MiB of memory, and ${freeMiB} of ${host.capacity.memoryMiB} are free`
    : undefined
}
