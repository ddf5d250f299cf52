/**
 * Implements `image prune`. It deletes automatic recovery points, then this peer's images that have no reference
 * (references.ts), then interrupted imports, and finally the unreferenced chunks.
 *
 *   images without references ─▶ list them as being deleted ─▶ ask which peers hold those that must survive
 *     ─▶ for each: still no reference, and another copy confirmed? ─▶ delete its manifest ─▶ collect garbage
 *
 * Invariants (test/node/features/images):
 * - The references are read in the same turn of the event loop in which the manifest is deleted.
 * - An image that must survive is deleted only while another peer of the site holds a complete copy, or with `force`.
 * - While references may be unknown (a new import has no name yet, a move has not reported its disks), nothing is
 *   deleted.
 * - A crash at any step leaves only garbage, which the next collection deletes.
 */
import type { Clock } from '../../../../protocols/clock.ts'
import type { Directory } from '../../../../protocols/directory.ts'
import type { ImageId } from '../../../../protocols/ids.ts'
import { PRUNE_BYTES_PER_SECOND } from '../../../../protocols/limits.ts'
import { type Done, ok } from '../../../../protocols/outcome.ts'
import type { ChunkNames } from '../../../../storage/images/chunk-names.ts'
import type { ChunkStore, Collected, ManifestStore } from '../../../../storage/images/chunk-store.ts'
import type { Gateway, UnfinishedImport } from '../../../../migration/torrent/gateway.ts'
import { attempt, type Routine, waitFor } from '../../../base/routine.ts'
import type { PruneItem } from '../../../rpc/views.ts'
import type { GarbageCollection } from './garbage-collection.ts'
import { describeOwner, type Owner, type Owners, type RetentionFacts } from './references.ts'
import type { ConfirmedCopies, RemoteCopies } from './remote-copies.ts'
import { measureImages } from './stored-chunks.ts'
import { many } from '../../../../protocols/wording/plural.ts'

/** The images that only automatic recovery points refer to, each with the name of its VM. */
type SpareImages = ReadonlyMap<ImageId, string>

/**
 * Access to the automatic recovery points, which no operator has requested
 * (node/features/points/host/automatic-points.ts).
 */
export type SparePoints = {
  deleteSpare(force: boolean): Routine
  spareImages(force: boolean): SpareImages
}

type Ports = {
  readonly points: () => SparePoints
  readonly facts: RetentionFacts
  readonly remoteCopies: RemoteCopies
  readonly garbage: GarbageCollection
  readonly clock: Clock
  readonly chunks: Pick<ChunkStore, 'sizes'>
  readonly directory: Pick<Directory, 'withdraw'>
  readonly gateway: Pick<Gateway, 'unfinished' | 'deleteUnfinished'>
  readonly manifests: ManifestStore
}

type PruneOptions = { readonly dryRun: boolean; readonly force: boolean }
type Decision = { readonly drops: boolean; readonly why: string }

const BEING_DELETED: Decision = { drops: false, why: 'another command is deleting it' }

export class Pruning {
  readonly #ports: Ports

  constructor(ports: Ports) {
    this.#ports = ports
  }

  /**
   * Prunes the store, and returns which items are deleted and which stay. The last item is the freed chunks. With
   * `dryRun` nothing is deleted.
   */
  *prune(terms: PruneOptions): Routine<PruneItem[]> {
    const { images, freed } = yield* this.#pruneImages(terms)
    const items = yield* this.#deleteUnreferenced(images, terms.dryRun)
    return items.map((item) => withFreed(item, freed))
  }

  *#pruneImages({
    dryRun,
    force,
  }: PruneOptions): Routine<{ images: PruneItem[]; freed: Map<string, number> }> {
    const points = this.#ports.points()
    const spare = points.spareImages(force)
    const { facts, manifests, remoteCopies } = this.#ports
    const references = facts.references()
    const mustSurvive = facts.mustSurvive()
    const unreferenced = manifests.list().filter((image) => ownerOf(image, references, spare) === undefined)
    const deleting = unreferenced.filter((image) => remoteCopies.beginDeletion(image))
    try {
      const surviving = deleting.filter((image) => mustSurvive.has(image))
      // A peer of another site does not know that this site needs the image, so it may delete its own copy at any time.
      const neighbours = facts.otherPeers().filter((peer) => facts.isOfSite(peer))
      const remote = yield* remoteCopies.confirm(surviving, neighbours)
      const sizes = yield* measureImages(this.#ports, unreferenced)
      const images = unreferenced.map((id, index): PruneItem => {
        const decision = deleting.includes(id) ? this.#decide(id, remote, force, spare) : BEING_DELETED
        return { kind: 'image', id, name: facts.imageName(id), bytes: sizes[index] ?? 0, ...decision }
      })
      const freed = yield* this.#measureFreed(images)
      if (!dryRun && facts.whyUnknown() === undefined) yield* points.deleteSpare(force)
      for (const item of images.filter(({ drops }) => drops && !dryRun)) {
        // Whether to delete the image is decided again, because the image may have gained a reference meanwhile.
        const decision = this.#decide(item.id, remote, force, new Map())
        if (decision.drops) yield* waitFor((done) => deleteImage(this.#ports, item.id, done))
        else Object.assign(item, decision)
      }
      return { images, freed }
    } finally {
      for (const image of deleting) remoteCopies.endDeletion(image)
    }
  }

  #decide(image: ImageId, remote: ConfirmedCopies, force: boolean, spare: SpareImages): Decision {
    const { clock, facts } = this.#ports
    const unknown = facts.whyUnknown()
    if (unknown !== undefined) return { drops: false, why: unknown }
    const reference = ownerOf(image, facts.references(), spare)
    if (reference !== undefined) return { drops: false, why: describeOwner(reference) }
    const unused = spare.has(image)
      ? `automatic recovery point of ${spare.get(image)}`
      : 'nothing refers to it'
    if (!facts.mustSurvive().has(image)) return { drops: true, why: unused }
    const copy = remote.get(image)
    if (copy !== undefined && clock.nowMs() < copy.untilMs)
      return { drops: true, why: `${facts.peerName(copy.peer)} holds it` }
    return { drops: force, why: 'no other copy is known at this site' }
  }

  /** Deletes interrupted imports, then chunks that nothing refers to. */
  *#deleteUnreferenced(images: readonly PruneItem[], dryRun: boolean): Routine<PruneItem[]> {
    const { garbage, gateway } = this.#ports
    const unfinished = yield* this.#unfinishedImports()
    const items = [...images, ...unfinished.map(importItem)]
    const fileBytes = unfinished.reduce((sum, each) => sum + each.fileBytes, 0)
    if (!dryRun) for (const { id } of unfinished) yield* waitFor((done) => gateway.deleteUnfinished(id, done))
    const without = dryRun && { dryRunWithout: new Set(idsToDelete(items)) }
    const options = { liveMax: 1, bytesPerSecondMax: PRUNE_BYTES_PER_SECOND, ...without }
    const collected = yield* waitFor<Collected>((done) => garbage.collect(options, done))
    return [...items, chunksItem(collected, fileBytes)]
  }

  /**
   * Returns the bytes that deleting each image and interrupted import frees, keyed by id. Only chunks that nothing else
   * keeps are counted, and each chunk is counted once.
   */
  *#measureFreed(items: readonly PruneItem[]): Routine<Map<string, number>> {
    const images = idsToDelete(items)
    const unfinished = yield* attempt(this.#unfinishedImports())
    const imports = unfinished.ok ? unfinished.value.map(({ id }) => id) : []
    const without = new Set([...images, ...imports])
    if (without.size === 0) return new Map()
    const used = yield* attempt(waitFor<ChunkNames>((done) => this.#ports.garbage.mark(without, done)))
    // This failure is ignored, because the garbage collection that follows fails for the same reason and reports it.
    if (!used.ok) return new Map()
    const sizes = yield* measureImages(this.#ports, images, used.value)
    const freed = new Map(images.map((image, index) => [image, sizes[index] ?? 0]))
    const rest = yield* attempt(this.#unfinishedImports(used.value))
    for (const { id, bytes } of rest.ok ? rest.value.map(importItem) : []) freed.set(id, bytes)
    return freed
  }

  #unfinishedImports(counted?: ChunkNames): Routine<UnfinishedImport[]> {
    return waitFor((done) => this.#ports.gateway.unfinished(done, counted))
  }
}

const ownerOf = (image: ImageId, references: Owners, spare: SpareImages): Owner | undefined =>
  references.get(image)?.find(({ kind }) => kind !== 'point' || !spare.has(image))

/** Deletes the manifest, which makes its chunks garbage, and stops offering the image to other peers. */
export function deleteImage(
  { directory, manifests }: Pick<Ports, 'directory' | 'manifests'>,
  image: ImageId,
  done: Done<void>,
): void {
  manifests.remove(image, (outcome) => {
    if (!outcome.ok && outcome.failure.code !== 'NOT_FOUND') return done(outcome)
    directory.withdraw(image)
    done(ok(undefined))
  })
}

const idsToDelete = (items: readonly PruneItem[]): string[] =>
  items.filter(({ drops }) => drops).map(({ id }) => id)

function withFreed(item: PruneItem, freed: ReadonlyMap<string, number>): PruneItem {
  const frees = item.drops ? freed.get(item.id) : undefined
  return frees === undefined ? item : { ...item, frees }
}

const importItem = ({ id, source, storeBytes, fileBytes }: UnfinishedImport): PruneItem => ({
  kind: 'import',
  id,
  name: source,
  bytes: storeBytes + fileBytes,
  drops: true,
  why: 'it was interrupted',
})

const chunksItem = ({ chunks, bytes }: Collected, fileBytes: number): PruneItem => ({
  kind: 'chunks',
  id: '',
  name: many(chunks, 'chunk'),
  bytes: bytes + fileBytes,
  drops: chunks > 0,
  why: 'no image contains them then',
})
