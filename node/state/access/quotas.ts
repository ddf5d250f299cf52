/**
 * The check by the site's state machine that a project stays within its quota. This code is frozen, like capacity.ts.
 *
 * A quota counts the sizes in specs, including stopped VMs and free volumes, so a start is never refused. Nor is a
 * failover or a recovery, because the VM already exists.
 */
import type { Failure } from '../../../protocols/errors.ts'
import { FLEETS, HOMELABS } from '../../../protocols/features.ts'
import { projectNamed, projectOf, RESOURCES, type Resources } from './projects.ts'
import type { SiteState } from '../site.ts'
import { agreedSpec } from '../vm-spec.ts'
import { freeVolumes, volumeIn, volumesOf } from '../volumes.ts'
import type { VolumeRecord } from '../volume-record.ts'

type Sized = {
  readonly spec: string
  /** The VM's disks, indexed by slot. */
  readonly disks?: readonly { readonly bytes: number }[]
  /** The total disk size of a VM that is moving here, which has no `disks` yet. */
  readonly diskMiB?: number | undefined
}
type Site = Pick<SiteState, 'projects' | 'vms' | 'volumes'> & {
  readonly reservations: Record<string, Sized & { readonly lapsed?: boolean }>
}

/**
 * Returns a failure if `next`, in place of the site's VM with its id, would exceed the project's quota. Only resources
 * that grow are checked, so a project above its quota can shrink.
 */
export function overQuota(
  state: Site,
  next: Sized & { readonly id: string; readonly name: string },
  level: number,
): Failure | undefined {
  if (level < FLEETS) return undefined
  const project = projectOf(next)
  const quota = projectNamed(state, project)?.quota
  if (quota !== undefined && Object.keys(quota).length === 0) return undefined
  const unlimited = level >= HOMELABS && quota !== undefined && unlimitedIn(next, quota)
  if (unlimited)
    return {
      code: 'USAGE',
      why: `${next.name} needs a limit of ${unlimited}, because project ${project} has a quota`,
    }
  const members = membersOf(state, project)
  const had = totalOf([members.get(next.id) ?? []].flat())
  const wants = sizeOf(next)
  const total = totalOf([...members.values()])
  for (const { name, sizeMiB } of freeVolumesOf(state, project)) {
    total.diskMiB += sizeMiB
    if (volumeIn(next, name)) had.diskMiB += sizeMiB
  }
  for (const resource of RESOURCES) {
    const more = wants[resource] - had[resource]
    const used = total[resource]
    if (more <= 0) continue
    if (quota === undefined) return { code: 'NOT_FOUND', what: 'project', name: project }
    const limit = quota[resource] ?? Infinity
    if (used + more > limit)
      return { code: 'OVER_QUOTA', vm: next.name, project, resource, more, used, limit }
  }
  return undefined
}

/** Returns the resource of which a container may use any amount, although the quota counts it. */
function unlimitedIn(
  vm: Sized,
  quota: Partial<Record<keyof Resources, number | undefined>>,
): string | undefined {
  const { cpuLimit, memoryLimit } = agreedSpec(vm) as { cpuLimit?: unknown; memoryLimit?: unknown }
  if (memoryLimit === 'none' && quota.memoryMiB !== undefined) return 'memory'
  return cpuLimit === 'none' && quota.cpus !== undefined ? 'CPUs' : undefined
}

/** Returns the project's VMs at the site, and its VMs with a reservation there, by id. */
export function membersOf({ reservations, vms }: Site, project: string): Map<string, Sized> {
  const arriving = Object.entries(reservations).filter(([, { lapsed }]) => lapsed !== true)
  return new Map<string, Sized>(
    [...Object.entries(vms), ...arriving].filter(([, vm]) => projectOf(vm) === project),
  )
}

export const freeVolumesOf = (state: Site, project: string): VolumeRecord[] =>
  freeVolumes(state).filter((each) => each.project === project)

export function totalOf(vms: readonly Sized[]): Resources {
  const total = { cpus: 0, memoryMiB: 0, diskMiB: 0 }
  for (const size of vms.map(sizeOf)) for (const resource of RESOURCES) total[resource] += size[resource]
  return total
}

/**
 * A disk in a stored spec. The validation of log entries does not cover `slot` and `source`, so their values may be
 * anything.
 */
type Disk = { sizeMiB?: number; slot?: unknown; source?: { bytes?: unknown } | null }

/** Returns the resources with which a VM counts against a quota. A disk without a size is as large as its image. */
export function sizeOf(vm: Sized): Resources {
  const { cpus, disks, memoryMiB } = agreedSpec(vm)
  const leavingMiB = volumesOf(vm).reduce((sum, { isRemoved, sizeMiB }) => sum + (isRemoved ? sizeMiB : 0), 0)
  const diskMiB = disks.reduce((sum, { sizeMiB, slot, source }: Disk, index) => {
    const bytes = source?.bytes ?? vm.disks?.[typeof slot === 'number' ? slot : index]?.bytes
    return sum + (sizeMiB ?? (typeof bytes === 'number' && bytes > 0 ? Math.ceil(bytes / 1024 ** 2) : 0))
  }, 0)
  return { cpus, memoryMiB, diskMiB: Math.max(diskMiB + leavingMiB, vm.diskMiB ?? 0) }
}

/**
 * Returns the disk size that a reservation needs besides the spec. It is omitted if the log has no projects, because
 * older peers would refuse the field.
 */
export const withDiskSize = (log: Pick<Site, 'projects'>, vm: Sized): { diskMiB?: number } =>
  log.projects === undefined ? {} : { diskMiB: sizeOf(vm).diskMiB }
