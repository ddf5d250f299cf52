/**
 * Fetches the revisions of fleets when this peer first needs them, checks them, and keeps them while the mesh's log
 * lists them.
 *
 * A revision's *holders* (`keepers` in the log) also keep its images. They fetch the images before the revision is
 * committed, so until then the revision counts as an *upload*, which protects the images from deletion.
 */
import type { Timer } from '../../../protocols/clock.ts'
import type { DiskImage } from '../../../protocols/disk-state.ts'
import type { Failure } from '../../../protocols/errors.ts'
import type { ImageId, PeerId } from '../../../protocols/ids.ts'
import { FLEETS_MAX, REVISION_BYTES_MAX } from '../../../protocols/limits.ts'
import { must, type Outcome, refuse, refuseIf } from '../../../protocols/outcome.ts'
import type { Manifest } from '../../../storage/images/manifest.ts'
import { attempt, Branch, cancellable, type Routine, type Runner, waitFor } from '../../base/routine.ts'
import type { Ports } from '../../ports.ts'
import type { Answer } from '../../rpc/operations.ts'
import { fleetsOf, type ListedRevision, stableOf } from '../../state/fleets/mesh-fleets.ts'
import { memory } from '../../toolkit/feature.ts'
import { FollowedWork } from '../../toolkit/followed-work.ts'
import { readBytes } from '../points/host/attachments.ts'
import type { Context } from './context.ts'
import { withInstalledChunks } from './installed-chunks.ts'
import { isOfHosts } from './rules/host-terms.ts'
import { readRevision, type RevisionFile } from './rules/revision-file.ts'
import type { Revision } from './rules/revision.ts'
import { refusesUnsigned } from './rules/signed.ts'

type Located = Pick<ListedRevision, 'file'> & { readonly keepers: readonly PeerId[] }
/** An unpublished file. `isRevision` is set once its images are requested; until then it may be a part of a revision. */
type Upload = { images: ImageId[]; doneBytes: number; isRevision?: true; expiry?: Timer }

/**
 * How long an unpublished revision is kept after the publishing command's last request. The command repeats its request
 * every second.
 */
const UPLOAD_MS = 300_000
/**
 * The most unpublished files that are protected from deletion at once. A revision is uploaded in up to 16
 * parts, and `apply` publishes one fleet after another.
 */
const UPLOADS_MAX = 16 * FLEETS_MAX
export const TOO_MANY_UPLOADS: Failure = {
  code: 'RATE_LIMITED',
  what: 'new revisions',
  retryAfterMs: UPLOAD_MS,
}
/** A host answers a request to keep images when it has fetched them all, or after this time. */
export const PROGRESS_MS = 1_000
/** The delay before a failed download of a revision is retried. */
const RETRY_MS = 3_000

export const revisionsOf = memory((context: Context) => new Revisions(context))

class Revisions {
  readonly #context: Context
  readonly #runner: Runner
  readonly #cache = new Map<ImageId, Outcome<RevisionFile>>()
  readonly #loading = new Map<ImageId, Branch<RevisionFile>>()
  readonly #uploads = new Map<ImageId, Upload>()
  readonly #downloads: FollowedWork<true>

  constructor(context: Context) {
    this.#context = context
    this.#runner = context.bugs.runner('the download of a revision')
    const bounds = { waitMs: PROGRESS_MS, freshMs: Infinity, max: UPLOADS_MAX }
    this.#downloads = new FollowedWork(context.ports.clock, this.#runner, bounds)
    context.retention.register(() => [
      { kind: 'use', images: [...this.#uploads.values()].flatMap(({ images }) => images) },
    ])
  }

  /**
   * Returns a revision for a site that will run it. Verifies that it matches the entry in the mesh's log, and has the
   * signature that this host requires.
   */
  *get(listed: ListedRevision): Routine<Revision> {
    const read = yield* this.load(listed)
    const { fleet, number, project } = read.revision
    const owners = fleetsOf(this.#context.agreement.mesh.state).filter(({ revisions }) =>
      revisions.some(({ file }) => file.image === listed.file.image),
    )
    const isSame =
      number === listed.number && owners.every((each) => each.name === fleet && each.project === project)
    return isSame ? this.#trusted(read) : refuseInvalid('the one that the log names')
  }

  /**
   * Returns a cached revision, for display and for judging a rollout. If it is not cached, this starts its download and
   * returns undefined.
   */
  peek(listed: ListedRevision): Revision | undefined {
    const { image } = listed.file
    if (!this.#cache.has(image) && !this.#loading.has(image)) this.#runner.run(this.load(listed))
    const read = this.#cache.get(image)
    return read?.ok ? read.value.revision : undefined
  }

  /** Returns a revision's parsed file, downloading it if necessary. Unlike `get`, this does not check the signature. */
  *load(located: Located): Routine<RevisionFile> {
    const { image } = located.file
    const cached = this.#cache.get(image)
    if (cached !== undefined) return must(cached)
    const loading = this.#loading.get(image) ?? new Branch(this.#runner, this.#loadIntoCache(located))
    if (loading.outcome === undefined) this.#loading.set(image, loading)
    return yield* loading.join()
  }

  *bytes(located: Located): Routine<Uint8Array> {
    const { agreement, ports, pull } = this.#context
    const { file } = located
    let stored = yield* attempt(readStored(ports, file))
    if (!stored.ok) {
      yield* waitFor((done) => {
        const download = pull(
          // The mesh leader's download ignores data budgets, because all waves of the rollout wait until the leader has
          // the fleet's revision.
          { images: [file], holders: this.holders(located), isUrgent: agreement.mesh.role === 'leader' },
          // An oversized download is cancelled. No signature has been checked yet, so the file could be any image.
          ({ doneBytes }) => doneBytes > REVISION_BYTES_MAX && this.#runner.after(0, () => download.cancel()),
          done,
        )
      })
      stored = yield* attempt(readStored(ports, file))
    }
    return must(stored) ?? refuseInvalid('of the size that was named')
  }

  /** Returns the other reachable peers that keep a revision's images. A download also asks all connected peers. */
  holders({ keepers }: Located): PeerId[] {
    const { config, observation } = this.#context
    return keepers.filter((peer) => peer !== config.identity.peer && observation.liveness.reaches(peer))
  }

  isUploaded({ image }: DiskImage): boolean {
    return this.#uploads.has(image)
  }

  isDownloading({ image }: DiskImage): boolean {
    return this.#downloads.subjectOf(image) !== undefined
  }

  /** Keeps a file on this peer for another UPLOAD_MS. Refuses if too many files are protected. */
  protect({ image }: DiskImage): Upload {
    if (!this.#uploads.has(image) && this.#uploads.size >= UPLOADS_MAX) refuse(TOO_MANY_UPLOADS)
    const upload = this.#uploads.get(image) ?? { images: [image], doneBytes: 0 }
    upload.expiry?.cancel()
    upload.expiry = this.#runner.after(UPLOAD_MS, () => this.#endUpload(image, upload))
    this.#uploads.set(image, upload)
    return upload
  }

  /** Fetches an unpublished revision with its images. The caller repeats the call until the answer is `isKept`. */
  *keep(located: Located, isOwn: boolean): Routine<Answer<'fleet.keep'>> {
    const { image } = located.file
    const upload = this.protect(located.file)
    upload.isRevision = true
    const hasEnded = yield* this.#downloads.follow(image, image, (signal) =>
      this.#fetchImages(upload, located, isOwn, signal),
    )
    const isKept = hasEnded === true && (yield* this.#context.retention.remoteCopies.holdsAll(upload.images))
    // The next request repairs images that have lost chunks since their download.
    if (hasEnded && !isKept) this.#downloads.forget(image)
    return { isKept, doneBytes: upload.doneBytes }
  }

  *#fetchImages(upload: Upload, located: Located, isOwn: boolean, signal: AbortSignal): Routine<true> {
    const read = yield* this.load(located)
    const revision = isOwn ? read.revision : this.#trusted(read)
    const images = [located.file, ...Object.values(revision.images)]
    upload.images = images.map(({ image }) => image)
    const wanted = { images, holders: this.holders(located) }
    const download = (): Routine<unknown> =>
      cancellable(signal, (done) =>
        this.#context.pull(wanted, ({ doneBytes }) => (upload.doneBytes = doneBytes), done),
      )
    const isRelease = isOfHosts(revision) && images.length > 1
    if (isRelease && !isOwn) yield* withInstalledChunks(this.#context, download())
    else yield* download()
    return true
  }

  #trusted({ revision, signature }: RevisionFile): Revision {
    const { config } = this.#context
    const what = `revision ${revision.number} of ${revision.fleet}`
    refuseIf(refusesUnsigned(config, what, 'revision', revision, signature))
    return revision.mesh === config.identity.mesh ? revision : refuseInvalid('one of this mesh')
  }

  *#loadIntoCache(located: Located): Routine<RevisionFile> {
    try {
      const bytes = yield* attempt(this.bytes(located))
      const read = bytes.ok ? readRevision(bytes.value) : bytes
      this.#remember(located.file.image, read)
      return must(read)
    } finally {
      this.#loading.delete(located.file.image)
    }
  }

  /**
   * Caches a revision. The cache keeps only each fleet's newest and stable revision, and the revision that was read
   * last.
   */
  #remember(image: ImageId, read: Outcome<RevisionFile>): void {
    const used = fleetsOf(this.#context.agreement.mesh.state).flatMap((fleet) => [
      stableOf(fleet),
      fleet.revisions.at(-1),
    ])
    for (const other of this.#cache.keys())
      if (!used.some((each) => each?.file.image === other)) this.#cache.delete(other)
    this.#cache.set(image, read)
    if (!read.ok) this.#runner.after(RETRY_MS, () => this.#cache.delete(image))
  }

  #endUpload(image: ImageId, { isRevision }: Upload): void {
    this.#uploads.delete(image)
    this.#downloads.forget(image)
    // Only the uploaded parts of a fleet's revision are discarded at once. A complete revision may already be in the
    // mesh's log without this peer knowing.
    if (!isRevision) this.#context.retention.discard([image])
  }
}

/**
 * Reads a revision's file from the local store, and fails if it is missing. Returns undefined if its size is wrong,
 * which no download would fix.
 */
function* readStored(ports: Ports, file: DiskImage): Routine<Uint8Array | undefined> {
  const manifest = yield* waitFor<Manifest>((done) => ports.manifests.get(file.image, done))
  if (manifest.bytes !== file.bytes || file.bytes > REVISION_BYTES_MAX) return undefined
  return (yield* readBytes(ports, file)) ?? new Uint8Array()
}

const refuseInvalid = (expected: string): never => refuse({ code: 'FRAME_INVALID', at: 'revision', expected })
