/**
 * The revisions of fleets on this peer: fetched when they are first needed, checked, and kept while the mesh's log lists them.
 *
 * A revision's *keepers* also keep its images. They fetch them before the log has it, so until then a lease holds them.
 */
import type { DiskImage } from '../../../protocols/disk-state.ts'
import type { ImageId, PeerId } from '../../../protocols/ids.ts'
import { FLEETS_MAX, REVISION_BYTES_MAX } from '../../../protocols/limits.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { Tasks } from '../../base/tasks.ts'
import { readRevision, type RevisionFile } from './rules/revision-file.ts'
import type { Revision } from './rules/revision.ts'
import { refusesRevision } from './rules/signed.ts'
import type { Reference } from '../images/store/references.ts'
import { readBytesCb } from '../points/host/attachments.ts'
import { fleetsOf, type ListedRevision, stableOf } from '../../state/mesh-fleets.ts'
import type { Agreement } from '../../cluster/agreement/agreement.ts'
import type { NodeConfig } from '../../base/config/node-config.ts'
import type { Pull } from '../images/store/downloads.ts'
import type { Retention } from '../images/store/retention.ts'
import type { Observation } from '../../observation/observation.ts'
import type { Ports } from '../../ports.ts'

type Parts = {
  readonly agreement: Agreement
  readonly config: NodeConfig
  readonly observation: Observation
  readonly ports: Ports
  readonly pull: Pull
  readonly retention: Retention
}
type Located = Pick<ListedRevision, 'file'> & { readonly keepers: readonly PeerId[] }
type Lease = {
  untilMs: number
  images: ImageId[]
  doneBytes: number
  end?: Outcome<unknown>
  download?: { cancel(): void }
}

/** After the last request of the command that publishes. It asks every second. */
const LEASE_MS = 300_000
/** A revision is uploaded in up to 16 parts, and `apply` publishes one fleet after the other. */
const LEASES_MAX = 16 * FLEETS_MAX
/** The stable revisions whose images stay for a rollback, with the present one. */
const STABLE_IMAGES_KEPT = 3
/** A download that has failed is not repeated sooner. */
const RETRY_MS = 3_000

export class Revisions {
  readonly #parts: () => Parts
  readonly #tasks: Tasks
  readonly #cache = new Map<ImageId, Outcome<RevisionFile>>()
  readonly #waiting = new Map<ImageId, Done<RevisionFile>[]>()
  readonly #leases = new Map<ImageId, Lease>()

  constructor(parts: () => Parts, { clock }: Ports, retention: Retention) {
    this.#parts = parts
    this.#tasks = new Tasks(clock)
    retention.register(() => this.#references())
  }

  stop(): void {
    this.#tasks.stop()
  }

  /** For a site that is to run it: it is the revision that the log says, and has the signature that this host requires. */
  get(listed: ListedRevision, done: Done<Revision>): void {
    this.read(listed, (read) => {
      if (!read.ok) return done(read)
      const { fleet, number, project } = read.value.revision
      const owners = fleetsOf(this.#parts().agreement.mesh.state).filter(({ revisions }) =>
        revisions.some(({ file }) => file.image === listed.file.image),
      )
      const isSame =
        number === listed.number && owners.every((each) => each.name === fleet && each.project === project)
      done(isSame ? this.#trusted(read.value) : invalid('the one that the log names'))
    })
  }

  /** For showing and judging. Undefined until it is here; it is fetched meanwhile. */
  peek(listed: ListedRevision): Revision | undefined {
    if (!this.#waiting.has(listed.file.image)) this.read(listed, () => {})
    const read = this.#cache.get(listed.file.image)
    return read?.ok ? read.value.revision : undefined
  }

  /** Unlike `get`, this does not check the signature. */
  read(located: Located, done: Done<RevisionFile>): void {
    const { image } = located.file
    const [cached, waiting] = [this.#cache.get(image), this.#waiting.get(image)]
    if (cached !== undefined) return done(cached)
    if (waiting !== undefined) return void waiting.push(done)
    const callers = [done]
    this.#waiting.set(image, callers)
    this.bytes(
      located,
      this.#tasks.guard((bytes) => {
        const read = bytes.ok ? readRevision(bytes.value) : bytes
        this.#waiting.delete(image)
        this.#remember(image, read)
        for (const each of callers) each(read)
      }),
    )
  }

  bytes(located: Located, done: Done<Uint8Array>): void {
    const [{ file }, { agreement, ports, pull }] = [located, this.#parts()]
    const here = (read: Done<Uint8Array>): void =>
      ports.manifests.get(file.image, (manifest) => {
        if (!manifest.ok) return read(manifest)
        if (manifest.value.bytes !== file.bytes || file.bytes > REVISION_BYTES_MAX)
          return done(invalid('of the size that was named'))
        readBytesCb(ports, file, (bytes) => read(bytes.ok ? ok(bytes.value ?? new Uint8Array()) : bytes))
      })
    here((read) => {
      if (read.ok) return done(read)
      const download = pull(
        // All waves wait until the leader has it, so no budget holds that back.
        { images: [file], holders: this.holders(located), isUrgent: agreement.mesh.role === 'leader' },
        // No signature is checked yet, and the file may be any image.
        ({ doneBytes }) => doneBytes > REVISION_BYTES_MAX && this.#tasks.after(0, () => download.cancel()),
        (pulled) => (pulled.ok ? here(done) : done(pulled)),
      )
    })
  }

  /** Other peers that have its images. A download also asks those that are connected. */
  holders({ keepers }: Located): PeerId[] {
    const { config, observation } = this.#parts()
    return keepers.filter((peer) => peer !== config.identity.peer && observation.liveness.reaches(peer))
  }

  isLeased({ image }: DiskImage): boolean {
    return this.#leases.has(image)
  }

  /** Keeps a file on this peer for a while. Undefined: too many are kept. */
  lease({ image }: DiskImage): Lease | undefined {
    if (!this.#leases.has(image) && this.#leases.size >= LEASES_MAX) return undefined
    const lease = this.#leases.get(image) ?? { untilMs: 0, images: [image], doneBytes: 0 }
    lease.untilMs = this.#parts().ports.clock.nowMs() + LEASE_MS
    this.#leases.set(image, lease)
    this.#tasks.soon('leases', LEASE_MS, () => this.#endLeases())
    return lease
  }

  /** Fetches a revision with its images, unless that has begun. After a failure was taken from the lease it begins again. */
  keep(lease: Lease, located: Located, isOwn: boolean): void {
    if (lease.download !== undefined) return
    lease.download = { cancel: () => {} }
    this.read(located, (read) => {
      const revision = !read.ok ? read : isOwn ? ok(read.value.revision) : this.#trusted(read.value)
      if (!revision.ok) return void (lease.end = revision)
      const images = Object.values(revision.value.images)
      lease.images = [located.file, ...images].map(({ image }) => image)
      lease.download = this.#parts().pull(
        { images: [located.file, ...images], holders: this.holders(located) },
        ({ doneBytes }) => (lease.doneBytes = doneBytes),
        (end) => (lease.end = end),
      )
    })
  }

  #trusted({ revision, signature }: RevisionFile): Outcome<Revision> {
    const { config } = this.#parts()
    const refusal = refusesRevision(config, revision, signature)
    if (refusal !== undefined) return failed(refusal)
    return revision.mesh === config.identity.mesh ? ok(revision) : invalid('one of this mesh')
  }

  /** In memory stay the newest and the stable revision of each fleet, and the one that was read last. */
  #remember(image: ImageId, read: Outcome<RevisionFile>): void {
    const used = fleetsOf(this.#parts().agreement.mesh.state).flatMap((fleet) => [
      stableOf(fleet),
      fleet.revisions.at(-1),
    ])
    for (const other of this.#cache.keys())
      if (!used.some((each) => each?.file.image === other)) this.#cache.delete(other)
    this.#cache.set(image, read)
    if (!read.ok) this.#tasks.after(RETRY_MS, () => this.#cache.delete(image))
  }

  #endLeases(): void {
    const { ports, retention } = this.#parts()
    for (const [image, { download, end, untilMs }] of this.#leases) {
      if (untilMs > ports.clock.nowMs()) continue
      this.#leases.delete(image)
      if (end === undefined) download?.cancel()
      // Only a part of an upload: a keeper's copy of the log may be behind.
      if (download === undefined) retention.discard([image])
    }
    if (this.#leases.size > 0) this.#tasks.soon('leases', LEASE_MS, () => this.#endLeases())
  }

  #references(): Reference[] {
    const { agreement, config } = this.#parts()
    const listed = fleetsOf(agreement.mesh.state).map(({ name, revisions }): Reference => {
      const stable = revisions.filter(({ end }) => end === 'stable').slice(-STABLE_IMAGES_KEPT)
      const kept = revisions.filter(
        (each) =>
          (each.end === undefined || stable.includes(each)) && each.keepers.includes(config.identity.peer),
      )
      return {
        kind: 'fleet',
        name,
        images: [...revisions.map(({ file }) => file.image), ...kept.flatMap(({ images }) => images)],
      }
    })
    return [...listed, { kind: 'use', images: [...this.#leases.values()].flatMap(({ images }) => images) }]
  }
}

const invalid = (expected: string): Outcome<never> =>
  failed({ code: 'FRAME_INVALID', at: 'revision', expected })
