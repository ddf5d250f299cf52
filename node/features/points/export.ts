/** `vm export` writes the parts of a recovery point, at the peer where it is typed. `vm import` makes a VM of such parts. */
import { zstdDecompressSync } from 'node:zlib'
import { POINTS } from '../../../protocols/features.ts'
import { newUlid } from '../../../protocols/ids.ts'
import { UEFI_VARIABLES_BYTES_MAX } from '../../../protocols/limits.ts'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import { contentOf, type Point } from '../../../protocols/points.ts'
import { inOrder } from '../../base/tasks.ts'
import { withMachine } from '../../placement/new-machine.ts'
import { readBytesCb, storeBytesCb } from './host/attachments.ts'
import { withoutDiskHistory } from '../../vm/disk-slots.ts'
import { specOf, writeSpec } from '../../vm/stored-spec.ts'
import { isWithheld } from '../../vm/withheld-user-data.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { atHost, refuse } from '../../toolkit/old/forwarding.ts'
import { choose, findPointsCb, type Found, readPointCb } from './catalog.ts'
import { captureSoon, describePoint, fetchPoint, runJob } from './point-jobs.ts'
import { checkedDisks } from '../vms/creation.ts'
import { latestLayout } from '../placement/host-abilities.ts'
import { reachableHosts } from '../placement/reachable-hosts.ts'
import { sharesKernel } from '../../vm/runtimes.ts'
import { withKernel } from '../../vm/kernel-disc.ts'

/** As long as the command waits for the export of a disk. */
const POINT_KEEP_MS = 24 * 3_600_000
/** Until the host of an imported VM has downloaded its UEFI variables, which it does at once. */
const VARIABLES_KEEP_MS = 3_600_000

export const VM_EXPORT = {
  'vm.export': (context, call) =>
    atHost(context, call, ({ id, name }) =>
      runJob(context, { kind: 'export', subject: name }, call.done, (job) =>
        captureSoon(context, job, id, { cause: 'export', keepMs: POINT_KEEP_MS }, (made) =>
          job.end(made.ok ? ok(describePoint(made.value)) : made),
        ),
      ),
    ),

  'point.contents': (context, { done, params }) =>
    withPoint(context, params, done, (found) =>
      readPointCb(context, found, (read) =>
        read.ok ? contentsOf(context, found, read.value, done) : done(read),
      ),
    ),

  'point.export'(context, { done, params: { format, path, slot, ...named } }) {
    const { jobs, ports } = context
    withPoint(context, named, done, (found) =>
      runJob(context, { kind: 'export', subject: found.name }, done, (job) =>
        fetchPoint(context, job, found, (point) => {
          if (!point.ok) return job.end(point)
          const disk = point.value.disks[slot]
          if (disk === undefined)
            return job.end(failed({ code: 'NOT_FOUND', what: 'disk', name: String(slot) }))
          ports.manifests.get(disk.image, (manifest) => {
            if (!manifest.ok) return job.end(manifest)
            let isRunning = true
            const writing = ports.images.export(
              manifest.value,
              { path, format },
              (doneBytes, totalBytes) => jobs.progress(job.id, { phase: 'exporting', doneBytes, totalBytes }),
              (written) => {
                isRunning = false
                job.end(written.ok ? ok(describePoint(point.value)) : written)
              },
            )
            job.atEnd(() => void (isRunning && writing.cancel()))
          })
        }),
      ),
    )
  },

  'vm.import'(context, { done, params }) {
    const { agreement, config, ports, retention, rpc } = context
    const off = agreement.site.lacks(POINTS)
    if (off !== undefined) return done(failed(off))
    if (sharesKernel(params.spec)) {
      const why =
        'a host does not mount imported disks, so an exported container comes back only as a small VM'
      return done(failed({ code: 'USAGE', why }))
    }
    const written = withKernel(withoutDiskHistory(params.spec))
    const disks = checkedDisks(context, written).map(({ image, bytes }) => ({ image, bytes }))
    const spec = writeSpec(withMachine(written, reachableHosts(context), latestLayout(context)))
    storeBytesCb(ports, checkedVariables(params.variables), (stored) => {
      if (!stored.ok) return done(stored)
      const variables = stored.value
      const use = variables && retention.use(variables.image)
      ports.clock.after(VARIABLES_KEEP_MS, () => use?.release())
      if (variables !== undefined) ports.directory.provide(variables.image)
      const origin = {
        id: newUlid(ports.clock.wallMs(), ports.dice),
        lineage: [],
        ...(variables && { variables }),
      }
      rpc.callLocal(
        'vm.create-from',
        { spec, disks, origin, host: config.identity.peer, start: params.start },
        done,
      )
    })
  },
} satisfies HandlersCb

function withPoint(
  context: Context,
  { name, point }: { readonly name: string; readonly point: string },
  done: Done<never>,
  then: (found: Found) => void,
): void {
  findPointsCb(context, name, false, (all) => {
    const chosen = all.ok ? choose(all.value, { point }) : all
    if (chosen.ok) then(chosen.value)
    else done(chosen)
  })
}

function contentsOf(
  context: Context,
  found: Found,
  point: Point,
  answer: Done<{ spec: string; variables: string }>,
): void {
  const images = contentOf([], { variables: point.variables, userData: point.userData } as Point)
  const uses = images.map(({ image }) => context.retention.use(image))
  const done: typeof answer = (outcome) => {
    for (const use of uses) use.release()
    answer(outcome)
  }
  const read = (): void =>
    inOrder(
      [point.variables, point.userData],
      (image, next: Done<Uint8Array | undefined>) => readBytesCb(context.ports, image, next),
      (files) => {
        if (!files.ok) return done(files)
        const [variables, userData] = files.value.map((bytes) => Buffer.from(bytes ?? []))
        const spec = withoutDiskHistory(specOf(point))
        const own = isWithheld(spec) && { cloudInit: { ...spec.cloudInit, userData: String(userData) } }
        done(
          ok({ spec: JSON.stringify({ ...spec, ...own }), variables: variables?.toString('base64') ?? '' }),
        )
      },
    )
  if (images.length === 0) return read()
  const holders = found.holders
    .map(({ peer }) => peer)
    .filter((peer) => peer !== context.config.identity.peer)
  context.pull(
    { images, holders },
    () => {},
    (pulled) => (pulled.ok ? read() : done(pulled)),
  )
}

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
