/**
 * Exports an image for `image export`, or one disk for `vm export`: downloads the chunks that this peer lacks, and
 * writes the file.
 */
import type { Failure } from '../../../protocols/errors.ts'
import type { ImageId } from '../../../protocols/ids.ts'
import { must, refuse } from '../../../protocols/outcome.ts'
import type { ExportFormat, Extent } from '../../../storage/images/image-reader.ts'
import { attempt, cancellable, type Routine } from '../../base/routine.ts'
import type { BadChunks } from '../../drivers/image-files.ts'
import { SkippedParts } from '../../rpc/skipped-parts.ts'
import type { Job, JobResult } from '../../toolkit/jobs/runner.ts'
import type { Context } from './context.ts'
import { readManifest } from './store/stored-chunks.ts'

type Export = {
  readonly image: ImageId
  /** Names the image in errors: `disk 0 of web`. */
  readonly what: string
  readonly path: string
  readonly format: ExportFormat
  readonly skipDamaged?: boolean | undefined
  /** Downloads the missing chunks of the image. */
  readonly pull: () => Routine<unknown>
}

type Peer = Pick<Context, 'retention'> & { readonly ports: Pick<Context['ports'], 'images' | 'manifests'> }

export const progressOf =
  (job: Job, phase: string) =>
  (doneBytes: number, totalBytes: number): void =>
    job.progress({ phase, doneBytes, totalBytes })

/** @returns The fields to add to the job's result, which are `damaged` if parts were skipped, and otherwise none. */
export function* exportImage(peer: Peer, job: Job, terms: Export): Routine<JobResult> {
  const { damage } = peer.retention
  const { image, skipDamaged, what } = terms
  // Refreshing the list of damage rereads the damaged parts of the chunk store, which may recover a chunk that was
  // missing a moment ago.
  yield* attempt(damage.refresh())
  const written = yield* attempt(skipDamaged ? writeSkipping(peer, job, terms) : write(peer, job, terms))
  if (written.ok && !skipDamaged) return written.value
  yield* attempt(damage.refresh())
  if (!written.ok && !skipDamaged && isLack(written.failure) && damage.images.has(image))
    refuse({ code: 'DISK_DAMAGED', what })
  return must(written)
}

const isLack = ({ code }: Failure): boolean =>
  code === 'NO_SOURCE' || code === 'CHUNK_MISSING' || code === 'CHUNK_CORRUPT'

function* write({ ports }: Peer, job: Job, { format, image, path, pull }: Export): Routine<JobResult> {
  yield* pull()
  const manifest = yield* readManifest(ports.manifests, image)
  yield* cancellable(job.signal, (done) =>
    ports.images.export(manifest, { path, format }, progressOf(job, 'exporting'), done),
  )
  return {}
}

/**
 * Exports an image without its unreadable parts. No chunk that another peer has may be skipped, so the image is
 * verified before the download. That costs one more read of the image.
 */
function* writeSkipping(
  { ports, retention }: Peer,
  job: Job,
  { format, image, path, pull }: Export,
): Routine<JobResult> {
  const held = yield* attempt(readManifest(ports.manifests, image))
  if (held.ok) {
    yield* cancellable<BadChunks>(job.signal, (done) =>
      ports.images.verify(held.value, () => job.phase('verifying'), done),
    )
    yield* retention.damage.refresh()
  }
  const pulled = yield* attempt(pull())
  if (!pulled.ok && (pulled.failure.code !== 'NO_SOURCE' || !ports.manifests.has(image))) must(pulled)
  const manifest = yield* readManifest(ports.manifests, image)
  const skipped = new SkippedParts()
  const onSkipped = (extent: Extent): void => skipped.add(extent)
  yield* cancellable(job.signal, (done) =>
    ports.images.export(manifest, { path, format, onSkipped }, progressOf(job, 'exporting'), done),
  )
  return skipped.asResult()
}
