/**
 * Decides which disks a host may mount. Pure.
 *
 * A crafted file system can take over the kernel that mounts it. So the site marks a disk as `mountable` when it enters
 * the spec of a container on the host's kernel, if it is blank or an image that a peer has converted. Moves and
 * recovery points carry the spec, and with it the marks. An unattached volume keeps the mark of the disk that it was.
 *
 * Invariant: a disk loses its mark before a guest with a kernel of its own can write to it, and never gets it back.
 */
import { failed, ok, type Outcome } from '../../protocols/outcome.ts'
import { diskIn, type SlottedDisk, slotted } from './disk-slots.ts'
import { IMAGE_SLOT, isContainer, sharesKernel } from './runtimes.ts'
import type { NewSpec } from './spec/spec.ts'
import type { VolumeFacts } from './volume-disks.ts'
import type { ContainerImage } from '../../storage/images/container-settings.ts'

export type Origins = {
  /** The current spec, if the VM already exists. */
  readonly before?: NewSpec
  readonly volume?: VolumeFacts['volume']
  /** Returns what the converter has recorded in the catalog about a container image, or undefined for a disk image. */
  containerIn(image: string): ContainerImage | undefined
}

/**
 * Returns the spec with the `mountable` mark of each disk computed afresh. Fails with USAGE for a disk that the spec's
 * runtime cannot use.
 */
export function withMarks<S extends NewSpec>(spec: S, origins: Origins): Outcome<S> {
  const all = slotted(spec)
  const why = all.map((disk) => whyNotImage(spec, disk, origins)).find(Boolean)
  if (why !== undefined) return failed({ code: 'USAGE', ...why })
  const foreign = sharesKernel(spec) ? all.find((disk) => !isOwn(disk, origins)) : undefined
  if (foreign !== undefined)
    return failed({
      code: 'USAGE',
      why: `${foreign.volume === undefined ? `disk ${foreign.slot}` : `volume ${foreign.volume}`} was imported, or a VM has held it: a host does not mount what another kernel has written`,
      next: 'the same with --isolation vm',
    })
  const disks = spec.disks.map(({ mountable: _mark, ...disk }) =>
    sharesKernel(spec) ? { ...disk, mountable: true as const } : disk,
  )
  // Removed disks also lose the flag `mountable`, which lets the host's kernel mount them, because a restore can attach
  // them again.
  const removedDisks = sharesKernel(spec)
    ? undefined
    : spec.removedDisks?.map(({ mountable: _mark, ...disk }) => disk)
  return ok({ ...spec, disks, ...(removedDisks && { removedDisks }) })
}

/** Returns the same disk in the VM's current spec, if that slot has the same image there. */
function earlier({ image, slot, source }: SlottedDisk, { before }: Origins): SlottedDisk | undefined {
  const old = before && diskIn(before, slot)
  return old?.image === image && old?.source?.image === source?.image ? old : undefined
}

function isOwn(disk: SlottedDisk, origins: Origins): boolean {
  const old = earlier(disk, origins)
  if (old !== undefined) return old.mountable === true
  const free = disk.volume === undefined ? undefined : origins.volume?.(disk.volume)
  if (free !== undefined) return free.isMountable
  return disk.slot === IMAGE_SLOT || disk.sidecar !== undefined || disk.image === undefined
}

function whyNotImage(
  spec: NewSpec,
  disk: SlottedDisk,
  origins: Origins,
): { why: string; next: string } | undefined {
  const { image, slot } = disk
  if (disk.media === 'cdrom' && sharesKernel(spec))
    return {
      why: 'only a small VM has a CD-ROM drive, for its kernel, and it stays a small VM: a host does not mount what another kernel has written',
      next: `godwit vm show ${spec.name}`,
    }
  if (image === undefined || earlier(disk, origins) !== undefined) return undefined
  if (disk.media === 'cdrom' && origins.containerIn(image) !== undefined)
    return { why: `cdrom: ${image} is the image of a container, not of a disc`, next: 'godwit image list' }
  if (slot !== IMAGE_SLOT && disk.sidecar === undefined) return undefined
  const found = origins.containerIn(image)
  const { arch = 'x86-64', name } = spec
  if (!isContainer(spec))
    return (
      found && { why: `${image} is the image of a container`, next: `godwit run ${name} --image ${image}` }
    )
  if (found === undefined)
    return {
      why: `${image} is the image of a disk, not of a container`,
      next: `godwit vm create ${name} --image ${image}`,
    }
  if (origins.before?.container?.system === true)
    return {
      why: 'a system container keeps its data among its files, so it cannot get another image',
      next: `update it from inside: godwit vm exec ${name}`,
    }
  if (found.system && spec.container?.system === undefined && disk.sidecar === undefined)
    return {
      why: `${image} is a whole system, and ${name} runs one command`,
      next: `godwit run NAME --image ${image}`,
    }
  return found.arch === arch
    ? undefined
    : { why: `image ${image} is for ${found.arch}, and ${name} for ${arch}`, next: 'godwit image list' }
}

/** Copies `arch: arm64` and `system` from the image into a new spec, because the catalog may lose the image. A written `system` stays. */
export function withImageKeys<S extends NewSpec>(spec: S, origins: Origins): S {
  const found = isContainer(spec) ? origins.containerIn(spec.disks[0]?.image ?? '') : undefined
  return {
    ...spec,
    ...(found?.arch === 'arm64' && { arch: found.arch }),
    ...(found?.system && { container: { system: true, ...spec.container } }),
  }
}
