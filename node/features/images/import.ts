/**
 * Handles `image import`: stores an image and names it in this site's catalog. The source is a file, a disk or a
 * command on this host, a registry, a torrent or a web server. The data of a failed import is deleted, unless it is a
 * download that can be resumed.
 */
import { isPeerAddress } from '../../../migration/torrent/magnet.ts'
import { sourceKind } from '../../../migration/torrent/source.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { type Done, must, refuse, refuseIf } from '../../../protocols/outcome.ts'
import { withoutSecrets } from '../../../protocols/url-secrets.ts'
import { isRegistry } from '../../../storage/images/container-source.ts'
import { shownPath } from '../../../storage/pipe-path.ts'
import { attempt, cancellable, type Routine, suspend, waitFor } from '../../base/routine.ts'
import type { Imported } from '../../drivers/image-files.ts'
import type { Params } from '../../rpc/operations.ts'
import { type Job, type JobResult, startJob } from '../../toolkit/jobs/runner.ts'
import { proposeSite } from '../../toolkit/logs.ts'
import { transferOutside } from '../../toolkit/outside-transfers.ts'
import { checkName } from './names.ts'
import { isFull } from './store/quota.ts'
import type { Context, Handlers } from './context.ts'

type Order = Params<'image.import'>
/** Starts to read the source. `count` gets the bytes that have crossed the network since its last call. */
type Start = (count: (bytes: number) => void, done: Done<Imported>) => { cancel(): void }
/** A callback that receives the size of the image's content whenever a better estimate is known. */
type OnSize = (contentBytes: number) => void

export const IMAGE_IMPORT = {
  *'image.import'(context, { params }) {
    refuseIf(containerFault(params))
    checkName(context, params.name, params.replace)
    const terms = { kind: 'image-import', subject: params.name } as const
    return yield* startJob(context, terms, (job) => importImage(context, job, params))
  },
} satisfies Handlers

function containerFault({ bwlimit, checksum, container, format, path }: Order): Failure | undefined {
  if (container === undefined && !isRegistry(path)) return undefined
  const usage = (why: string): Failure => ({ code: 'USAGE', why })
  if (format !== 'auto') return usage('--format is for disks, not for containers')
  if (isRegistry(path) && checksum !== '')
    return usage('a registry takes no --checksum: end the source with @sha256:HEX')
  if (isRegistry(path) && bwlimit !== undefined) return usage('a pull from a registry takes no --bwlimit')
  return undefined
}

function* importImage(context: Context, job: Job, order: Order): Routine<JobResult> {
  const { chunks, directory } = context.ports
  const { name, path, replace } = order
  const storeBytes = chunks.bytes()
  const stored = yield* attempt(storeWithinQuota(context, job, order))
  if (!stored.ok && stored.failure.code === 'NAME_TAKEN' && order.container?.unless !== undefined)
    return { name, note: 'the registry has no other version' }
  // The cleanup is skipped if nothing was stored, for example because the file is not an image.
  if (!stored.ok && chunks.bytes() !== storeBytes) yield* cleanUp(context, path, stored.failure)
  const { container, manifest, dataBytes, newBytes, notes = [] } = must(stored)
  const { image, bytes } = manifest
  job.progress({ phase: 'naming', logicalBytes: bytes, dedupBytes: newBytes })
  const entry = {
    name,
    image,
    bytes,
    dataBytes,
    ...(container && { container }),
    ...(order.project !== undefined && { project: order.project }),
    ...(order.cloud && { cloud: order.cloud }),
  }
  yield* proposeSite(context, { kind: 'image-name', ...entry, ...(replace && { replaces: true }) })
  directory.provide(image)
  return { image, name, ...(notes.length > 0 && { note: notes.join('; ') }) }
}

function* storeWithinQuota(context: Context, job: Job, order: Order): Routine<Imported> {
  // The first reason for which this peer stops the import becomes the import's failure.
  const stopping = new AbortController()
  const { signal } = stopping
  const stop = (failure: Failure): void => stopping.abort(failure)
  const cancel = (): void =>
    stop({ code: 'MOVE_CANCELLED', vm: order.name, why: 'cancelled by the operator' })
  job.signal.addEventListener('abort', cancel)
  if (job.signal.aborted) cancel()
  const space = context.retention.quota.watch(`import of ${order.name}`, stop)
  try {
    const stored = yield* attempt(store(context, { ...job, signal }, order, (bytes) => space.expects(bytes)))
    if (stored.ok) return stored.value
    yield* suspend((resume) => space.settled(resume))
    refuse(signal.aborted ? (signal.reason as Failure) : stored.failure)
  } finally {
    space.release()
  }
}

function* store(context: Context, job: Job, order: Order, onSize: OnSize): Routine<Imported> {
  const { onWait, signal } = job
  const { path } = order
  const isOnHost = !isRegistry(path) && sourceKind(path) === 'host'
  const reader = isOnHost || isRegistry(path) ? fromHostOrRegistry : fromTorrentOrWeb
  const start = reader(context, job, order, onSize)
  if (isOnHost) return yield* cancellable<Imported>(signal, (done) => start(() => {}, done))
  return yield* transferOutside(context, { url: path, purpose: 'images', onWait, signal, start })
}

function fromHostOrRegistry({ ports }: Context, job: Job, order: Order, onSize: OnSize): Start {
  const { path, format, checksum, container, file } = order
  const terms = {
    container,
    ...(checksum !== '' && { checksum }),
    ...(file !== '' && { file }),
    label: shownPath(path),
  }
  const onProgress = (doneBytes: number, totalBytes: number): void => {
    // The total size of a stream is unknown, so the bytes received so far are the estimate.
    onSize(totalBytes === 0 ? doneBytes : totalBytes)
    job.progress({ phase: 'importing', doneBytes, totalBytes })
  }
  return (count, done) => {
    let wireBytes = 0
    const onPulled = (doneBytes: number, totalBytes: number): void => {
      count(doneBytes - wireBytes)
      wireBytes = doneBytes
      const step = doneBytes < totalBytes ? { name: 'pulling', doneBytes, totalBytes } : null
      job.progress({ phase: step?.name ?? 'converting', step, wireBytes })
    }
    return ports.images.import(path, format, onProgress, done, { ...terms, onPulled })
  }
}

function fromTorrentOrWeb({ ports }: Context, job: Job, order: Order, onSize: OnSize): Start {
  const { path, format, file, peers, dht, checksum, container, bwlimit, isRemoteOnly } = order
  const invalid = peers.find((peer) => !isPeerAddress(peer))
  if (invalid !== undefined)
    refuse({ code: 'USAGE', why: `${invalid} is not the ADDRESS:PORT of a BitTorrent client` })
  return (count, done) => {
    let countedBytes = 0
    return ports.gateway.fetch(
      { source: path, format, file, peers, dht, checksum, container, isRemoteOnly, bytesPerSecond: bwlimit },
      (figures) => {
        if (figures.totalBytes > 0) onSize(figures.totalBytes)
        count(Math.max(0, figures.wireBytes - countedBytes))
        countedBytes = Math.max(countedBytes, figures.wireBytes)
        job.progress(figures)
      },
      done,
    )
  }
}

/**
 * Deletes the data that a failed import has stored. An interrupted download is kept for the next attempt, unless the
 * import ran out of space.
 */
function* cleanUp(context: Context, path: string, failure: Failure): Routine {
  if (sourceKind(path) !== 'host' && isFull(failure)) yield* attempt(deleteDownload(context, path))
  yield* suspend((resume) => context.retention.garbage.freeSpace(resume))
}

function* deleteDownload({ ports: { gateway } }: Context, path: string): Routine {
  const unfinished = yield* waitFor<readonly { id: string; source: string }[]>((done) =>
    gateway.unfinished(done),
  )
  const own = unfinished.find(({ source }) => source === withoutSecrets(shownPath(path)))
  if (own !== undefined) yield* waitFor((done) => gateway.deleteUnfinished(own.id, done))
}
