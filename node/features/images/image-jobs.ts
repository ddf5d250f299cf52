/**
 * Runs the jobs that need a complete image on this peer: `image export`, `image verify`, and `image publish`
 * (publish.ts).
 */
import type { Cost } from '../../../protocols/move/messages.ts'
import type { ImageId } from '../../../protocols/ids.ts'
import { must, refuse } from '../../../protocols/outcome.ts'
import type { Manifest } from '../../../storage/images/manifest.ts'
import { cancellable, type Routine } from '../../base/routine.ts'
import type { BadChunks } from '../../drivers/image-files.ts'
import type { JobView } from '../../rpc/views.ts'
import { type Job, type JobResult, startJob } from '../../toolkit/jobs/runner.ts'
import { exportImage, progressOf } from './export-image.ts'
import { findImage } from './catalog.ts'
import { readManifest } from './store/stored-chunks.ts'
import type { Context, Handlers } from './context.ts'
import { many } from '../../../protocols/wording/plural.ts'

export const IMAGE_JOBS = {
  'image.export': (context, { params }) =>
    startOnImage(context, params.name, 'image-export', (job, image, pull) =>
      exportImage(context, job, { ...params, image, what: `image ${params.name}`, pull }),
    ),

  'image.verify': (context, { params: { name } }) =>
    runOnImage(context, name, 'image-verify', function* (job, manifest) {
      const { missing, corrupt } = yield* cancellable<BadChunks>(job.signal, (done) =>
        context.ports.images.verify(manifest, progressOf(job, 'verifying'), done),
      )
      yield* context.retention.damage.refresh()
      if (corrupt > 0)
        refuse({
          code: 'DATA_CORRUPT',
          what: `image ${name}`,
          why: `it has ${many(corrupt, 'damaged chunk')}`,
        })
      if (missing > 0) refuse({ code: 'CHUNK_MISSING', image: name, chunks: missing })
    }),
} satisfies Handlers

/** Starts a job that downloads the missing chunks of the image and then runs `work`, which may add to the job's result. */
export function runOnImage(
  context: Context,
  typed: string,
  kind: JobView['kind'],
  work: (job: Job, manifest: Manifest) => Routine<JobResult | void>,
): Routine<{ job: string }> {
  return startOnImage(context, typed, kind, function* (job, image, pull) {
    yield* pull()
    return yield* work(job, yield* readManifest(context.ports.manifests, image))
  })
}

/** Starts a job on an image. The job downloads the image only when `work` calls `pull`. */
function* startOnImage(
  context: Context,
  typed: string,
  kind: JobView['kind'],
  work: (job: Job, image: ImageId, pull: () => Routine<Cost>) => Routine<JobResult | void>,
): Routine<{ job: string }> {
  const { image, bytes, name } = must(findImage(context, typed))
  return yield* startJob(context, { kind, subject: name }, function* (job) {
    const use = context.retention.use(image)
    job.atEnd(() => use.release())
    const onCost = ({
      doneBytes,
      totalBytes,
      dedupBytes,
      compressedBytes,
      wireBytes,
      sources,
    }: Cost): void => {
      // The download is reported as a step, because the job's main byte counts measure the work that follows.
      const step = { name: 'pulling', doneBytes, totalBytes }
      job.progress({ phase: 'pulling', step, dedupBytes, compressedBytes, wireBytes, sources })
    }
    const wanted = { images: [{ image, bytes }], onWait: job.onWait }
    const pull = (): Routine<Cost> => cancellable(job.signal, (done) => context.pull(wanted, onCost, done))
    return { image, name, ...(yield* work(job, image, pull)) }
  })
}
