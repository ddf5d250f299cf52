/**
 * Tells which runtime runs a VM: QEMU, runc, or a program of the operator. This file needs no zod, so that the CLI may
 * load it.
 *
 * A container keeps its data in disks, as a VM does (docs/internals/decisions/0025-containers.md). Both kinds of
 * isolation read the disks alike, with unshifted owners:
 *
 *   slot 0    its image, which is only read: EROFS, followed by the image's settings
 *   slot 1    its changes: ext4 with `files/` and `work/` of an overlay
 *   a disc    with `isolation: vm`, its kernel (kernel-disc.ts)
 *   others    the images of its sidecars, whose changes are in `sidecars/` of slot 1; and ext4, each at its `mount` and `shares`
 */

export const QEMU = 'qemu'
export const CONTAINER = 'container'

export const IMAGE_SLOT = 0
export const CHANGES_SLOT = 1

export type Run = { readonly isolation?: string | undefined; readonly runtime?: string | undefined }

export const isContainer = ({ runtime }: Run): boolean => runtime === CONTAINER

/** Returns the name of a VM's driver (node/drivers/drivers.ts). A container with `isolation: vm` is a guest of QEMU. */
export const driverOf = ({ isolation, runtime = QEMU }: Run): string =>
  runtime === CONTAINER && isolation === 'vm' ? QEMU : runtime

export const isSmallVm = (spec: Run): boolean => isContainer(spec) && driverOf(spec) === QEMU

/** Whether the host's own kernel runs the workload and mounts its disks. */
export const sharesKernel = (spec: Run): boolean => driverOf(spec) === CONTAINER

/** Whether a driver program of the operator runs the workload. Godwit has none of such a workload's disks. */
export const isOfProgram = ({ runtime = QEMU }: Run): boolean => runtime !== QEMU && runtime !== CONTAINER

/** Returns the keys `runtime` and `isolation` for a row of a list. An ordinary VM has neither key. */
export const runOf = ({ isolation, runtime }: Run): { runtime?: string; isolation?: string } => ({
  ...(runtime && { runtime }),
  ...(isolation && { isolation }),
})

/** Whether the disk is the image of a container or of its sidecar. */
export const isImageOf = (
  spec: Run,
  disk: { readonly slot: number; readonly sidecar?: string | undefined },
): boolean => isContainer(spec) && (disk.slot === IMAGE_SLOT || disk.sidecar !== undefined)

/**
 * Whether a system container can rename the folders of its image. If the spec's `machine` layout is 3 or lower, an
 * older host may run the container, and would not find renamed folders.
 */
export const renamesFolders = ({ machine = 1 }: { readonly machine?: number | undefined }): boolean =>
  machine >= 4
