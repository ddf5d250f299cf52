/** Jobs that need a whole image on this peer: `image export`, `image verify`, and `image publish` (publish.ts). */
import { newUlid } from '../../../protocols/ids.ts'
import { type Done, failed, must, ok } from '../../../protocols/outcome.ts'
import type { Manifest } from '../../../storage/images/manifest.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import type { JobView } from '../../rpc/views.ts'
import { findImage } from './catalog.ts'

export const IMAGE_JOBS = {
  'image.export'(context, { params, done }) {
    const { format, path } = params
    runOnImage(context, params.name, 'image-export', done, (manifest, end, job) =>
      context.ports.images.export(
        manifest,
        { path, format },
        (doneBytes, totalBytes) => context.jobs.progress(job, { phase: 'exporting', doneBytes, totalBytes }),
        end,
      ),
    )
  },

  'image.verify'(context, { params: { name }, done }) {
    runOnImage(context, name, 'image-verify', done, (manifest, end, job) =>
      context.ports.images.verify(
        manifest,
        (doneBytes, totalBytes) => context.jobs.progress(job, { phase: 'verifying', doneBytes, totalBytes }),
        (outcome) => {
          if (!outcome.ok) return end(outcome)
          const { missing, corrupt } = outcome.value
          if (corrupt > 0) {
            const why = `${corrupt} chunks are damaged`
            return end(failed({ code: 'DATA_CORRUPT', what: `image ${name}`, why }))
          }
          if (missing > 0) return end(failed({ code: 'CHUNK_MISSING', image: name, chunks: missing }))
          end(ok(undefined))
        },
      ),
    )
  },
} satisfies HandlersCb

/** What a job reports besides the image. */
type Results = Readonly<Record<string, string>>

/** Starts a job. It downloads what is missing of the image, then calls `work`. @throws GodwitError NOT_FOUND or AMBIGUOUS */
export function runOnImage(
  context: Context,
  typed: string,
  kind: JobView['kind'],
  done: Done<{ job: string }>,
  work: (manifest: Manifest, end: Done<Results | void>, job: string) => { cancel(): void } | void,
): void {
  const { jobs, ports, retention } = context
  const { image, bytes, name } = must(findImage(context, typed))
  const job = newUlid(ports.clock.wallMs(), ports.dice)
  const use = retention.use(image)
  const end: Done<Results | void> = (outcome) => {
    use.release()
    if (outcome.ok) jobs.end(job, undefined, { result: { image, name, ...outcome.value } })
    else jobs.end(job, outcome.failure)
  }
  let working: { cancel(): void } | void
  const download = context.pull(
    { images: [{ image, bytes }], onWait: jobs.onWait(job) },
    ({ doneBytes, totalBytes, dedupBytes, compressedBytes, wireBytes, sources }) =>
      jobs.progress(job, {
        phase: 'pulling',
        // The job's own counts are of the work that follows.
        step: { name: 'pulling', doneBytes, totalBytes },
        dedupBytes,
        compressedBytes,
        wireBytes,
        sources,
      }),
    (pulled) => {
      if (!pulled.ok) return end(pulled)
      ports.manifests.get(image, (manifest) => {
        if (!manifest.ok) return end(manifest)
        working = work(manifest.value, end, job)
      })
    },
  )
  jobs.begin(job, kind, name, () => (working === undefined ? download : working).cancel())
  jobs.accept(job, undefined, () => done(ok({ job })))
}
