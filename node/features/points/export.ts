/**
 * Handles `vm export`, which writes the parts of a recovery point on the peer where it is typed, and `vm import`, which
 * creates a VM from such parts.
 */
import { zstdDecompressSync } from 'node:zlib'
import { newUlid } from '../../../protocols/ids.ts'
import { UEFI_VARIABLES_BYTES_MAX } from '../../../protocols/limits.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { contentOf, type Point } from '../../../protocols/points.ts'
import { type Routine, waitFor } from '../../base/routine.ts'
import { withMachine } from '../../placement/new-machine.ts'
import { askHere } from '../../toolkit/ask.ts'
import { atHost } from '../../toolkit/forwarding.ts'
import { startJob } from '../../toolkit/jobs/runner.ts'
import { withoutDiskHistory } from '../../vm/disk-slots.ts'
import { withKernel } from '../../vm/kernel-disc.ts'
import { sharesKernel } from '../../vm/runtimes.ts'
import { specOf, writeSpec } from '../../vm/spec/stored-spec.ts'
import { isWithheld } from '../../vm/user-data/withheld-user-data.ts'
import { exportImage } from '../images/export-image.ts'
import { reachableHosts } from '../placement/reachable-hosts.ts'
import { checkedDisks } from '../vms/creation.ts'
import { findPoint, otherHolders, readPoint } from './catalog.ts'
import { readBytes, storeBytes } from './host/attachments.ts'
import { captureSoon, describePoint, pullImages, resolvePoint, usePoint } from './point-jobs.ts'
import type { Handlers } from './context.ts'

/**
 * The time for which the recovery point of an export is kept. It equals the time that the command waits for the export
 * of a disk.
 */
const POINT_KEEP_MS = 24 * 3_600_000
/** The time for which the UEFI variables of an imported VM are kept for its host, which downloads them at once. */
const VARIABLES_KEEP_MS = 3_600_000

export const VM_EXPORT = {
  *'vm.export'(context, call) {
    const { id, name } = yield* atHost(context, call)
    return yield* startJob(context, { kind: 'export', subject: name }, function* (job) {
      return describePoint(yield* captureSoon(context, job, id, { cause: 'export', keepMs: POINT_KEEP_MS }))
    })
  },

  *'point.contents'(context, { params }) {
    const found = yield* findPoint(context, params.name, params)
    const point = yield* readPoint(context, found)
    const holders = otherHolders(context, found)
    const images = contentOf([], { variables: point.variables, userData: point.userData } as Point)
    using _use = context.retention.use(...images.map(({ image }) => image))
    if (images.length > 0) yield* waitFor((done) => context.pull({ images, holders }, () => {}, done))
    const variables = Buffer.from((yield* readBytes(context.ports, point.variables)) ?? [])
    const userData = Buffer.from((yield* readBytes(context.ports, point.userData)) ?? [])
    const spec = withoutDiskHistory(specOf(point))
    const own = isWithheld(spec) && { cloudInit: { ...spec.cloudInit, userData: String(userData) } }
    return { spec: JSON.stringify({ ...spec, ...own }), variables: variables.toString('base64') }
  },

  *'point.export'(context, { params }) {
    const { slot } = params
    const found = yield* findPoint(context, params.name, params)
    return yield* startJob(context, { kind: 'export', subject: found.name }, function* (job) {
      const point = yield* resolvePoint(context, job, found, true)
      const disk = point.disks[slot] ?? refuse({ code: 'NOT_FOUND', what: 'disk', name: String(slot) })
      usePoint(context, job, point)
      // Only this disk is fetched, so that damage in another disk of the recovery point does not prevent its export.
      const pull = (): Routine => pullImages(context, job, [disk], otherHolders(context, found))
      const terms = { ...params, image: disk.image, what: `disk ${slot} of ${found.name}`, pull }
      const exported = yield* exportImage(context, job, terms)
      if (point.cause === 'export' && slot === point.disks.length - 1) context.points.holdings.spend(point)
      return { ...describePoint(point), ...exported }
    })
  },

  *'vm.import'(context, { params }) {
    const { config, ports, retention } = context
    if (sharesKernel(params.spec)) {
      const why =
        'a host does not mount imported disks, so an exported container comes back only as a small VM'
      refuse({ code: 'USAGE', why })
    }
    const written = withKernel(withoutDiskHistory(params.spec))
    const disks = checkedDisks(context, written).map(({ image, bytes }) => ({ image, bytes }))
    const spec = writeSpec(withMachine(written, reachableHosts(context)))
    const variables = yield* storeBytes(ports, checkedVariables(params.variables))
    const use = variables && retention.use(variables.image)
    ports.clock.after(VARIABLES_KEEP_MS, () => use?.release())
    if (variables !== undefined) ports.directory.provide(variables.image)
    const origin = {
      id: newUlid(ports.clock.wallMs(), ports.dice),
      lineage: [],
      ...(variables && { variables }),
    }
    const host = config.identity.peer
    const images = contentOf(disks, origin).map(({ image }) => image)
    const { pendingWork } = context.vms
    try {
      yield* pendingWork.beginProposal({ kind: 'disks', origin: origin.id, name: written.name, images })
      return yield* askHere(context, 'vm.create-from', { spec, disks, origin, host, start: params.start })
    } finally {
      pendingWork.release(origin.id)
    }
  },
} satisfies Handlers

function checkedVariables(text: string): Uint8Array {
  const bytes = Buffer.from(text, 'base64')
  if (bytes.length === 0) return bytes
  try {
    zstdDecompressSync(bytes, { maxOutputLength: UEFI_VARIABLES_BYTES_MAX })
    return bytes
  } catch {
    return refuse({
      code: 'USAGE',
      why: `the UEFI variables are damaged, or over ${UEFI_VARIABLES_BYTES_MAX} bytes`,
    })
  }
}
