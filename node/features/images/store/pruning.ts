/**
 * `image prune`: deletes images on this peer that have no reference (references.ts), interrupted imports, and then the
 * chunks that nothing refers to any more.
 *
 *   images without references ─▶ list them as being deleted ─▶ ask which peers hold those that must survive
 *     ─▶ for each: still no reference, and another copy confirmed? ─▶ delete its manifest ─▶ collect garbage
 *
 * Invariants (test/node/features/images):
 * - The references are read in the same turn of the event loop in which the manifest is deleted.
 * - An image that must survive is deleted only while another peer holds a complete copy, or with `force`.
 * - While references may be unknown (a new import has no name yet, a move has not reported its disks), nothing is
 *   deleted.
 * - A crash at any step leaves only garbage, which the next collection deletes.
 */
import type { Clock } from '../../../../protocols/clock.ts'
import type { Directory } from '../../../../protocols/directory.ts'
import type { ImageId } from '../../../../protocols/ids.ts'
import { PRUNE_BYTES_PER_SECOND } from '../../../../protocols/limits.ts'
import { type Done, ok } from '../../../../protocols/outcome.ts'
import type { ChunkStore, Collected, ManifestStore } from '../../../../storage/images/chunk-store.ts'
import type { Gateway, UnfinishedImport } from '../../../../migration/torrent/gateway.ts'
import { inOrder } from '../../../base/tasks.ts'
import type { PruneItem } from '../../../rpc/views.ts'
import type { GarbageCollection } from './garbage-collection.ts'
import { describeOwner, type RetentionFacts } from './references.ts'
import type { ConfirmedCopies, RemoteCopies } from './remote-copies.ts'
import { measureImages } from './stored-chunks.ts'

type Ports = {
  readonly facts: RetentionFacts
  readonly remoteCopies: RemoteCopies
  readonly garbage: GarbageCollection
  readonly clock: Clock
  readonly chunks: Pick<ChunkStore, 'sizes'>
  readonly directory: Pick<Directory, 'withdraw'>
  readonly gateway: Pick<Gateway, 'unfinished' | 'deleteUnfinished'>
  readonly manifests: ManifestStore
}

type Decision = { readonly drops: boolean; readonly why: string }

const BEING_DELETED: Decision = { drops: false, why: 'another command is deleting it' }

export class Pruning {
  readonly #ports: Ports

  constructor(ports: Ports) {
    this.#ports = ports
  }

  /** Lists what is deleted and what stays, and last the freed chunks. With `dryRun` nothing is deleted. */
  prune({ dryRun, force }: { dryRun: boolean; force: boolean }, done: Done<PruneItem[]>): void {
    const { facts, manifests, remoteCopies } = this.#ports
    const [references, mustSurvive] = [facts.references(), facts.mustSurvive()]
    const unreferenced = manifests.list().filter((image) => !references.has(image))
    const deleting = unreferenced.filter((image) => remoteCopies.beginDeletion(image))
    const surviving = deleting.filter((image) => mustSurvive.has(image))
    remoteCopies.find(surviving, facts.otherPeers(), (remote) =>
      measureImages(this.#ports, unreferenced, (sizes) => {
        const items = unreferenced.map((image, index): PruneItem => {
          const decision = deleting.includes(image) ? this.#decide(image, remote, force) : BEING_DELETED
          return {
            kind: 'image',
            id: image,
            name: facts.imageName(image),
            bytes: sizes[index] ?? 0,
            ...decision,
          }
        })
        this.#measureFreed(items, (freed) => {
          const measured: Done<PruneItem[]> = (outcome) =>
            done(outcome.ok ? ok(outcome.value.map((item) => withFreed(item, freed))) : outcome)
          const deleteOne = (item: PruneItem, next: Done<PruneItem>): void =>
            dryRun || !item.drops ? next(ok(item)) : this.#deleteImage(item, remote, force, next)
          inOrder(items, deleteOne, (handled) => {
            for (const image of deleting) remoteCopies.endDeletion(image)
            if (handled.ok) this.#deleteUnreferenced(handled.value, dryRun, measured)
            else done(handled)
          })
        })
      }),
    )
  }

  #decide(image: ImageId, remote: ConfirmedCopies, force: boolean): Decision {
    const { clock, facts } = this.#ports
    const unknown = facts.whyUnknown()
    if (unknown !== undefined) return { drops: false, why: unknown }
    const [reference] = facts.references().get(image) ?? []
    if (reference !== undefined) return { drops: false, why: describeOwner(reference) }
    if (!facts.mustSurvive().has(image)) return { drops: true, why: 'nothing refers to it' }
    const copy = remote.get(image)
    if (copy !== undefined && clock.nowMs() < copy.untilMs)
      return { drops: true, why: `${facts.peerName(copy.peer)} holds it` }
    return { drops: force, why: 'no other copy is known' }
  }

  #deleteImage(item: PruneItem, remote: ConfirmedCopies, force: boolean, done: Done<PruneItem>): void {
    // Decided again: a reference may have been added.
    const decided = { ...item, ...this.#decide(item.id, remote, force) }
    if (!decided.drops) return done(ok(decided))
    deleteImage(this.#ports, item.id, (outcome) => done(outcome.ok ? ok(decided) : outcome))
  }

  /** Deletes interrupted imports, then chunks that nothing refers to. */
  #deleteUnreferenced(items: readonly PruneItem[], dryRun: boolean, done: Done<PruneItem[]>): void {
    const { garbage, gateway } = this.#ports
    const options = { liveMax: 1, bytesPerSecondMax: PRUNE_BYTES_PER_SECOND }
    gateway.unfinished((unfinished) => {
      if (!unfinished.ok) return done(unfinished)
      const all = [...items, ...unfinished.value.map(importItem)]
      const fileBytes = unfinished.value.reduce((sum, each) => sum + each.fileBytes, 0)
      const collected: Done<Collected> = (outcome) =>
        done(outcome.ok ? ok([...all, chunksItem(outcome.value, fileBytes)]) : outcome)
      if (dryRun) {
        const dryRunWithout = new Set(all.filter(({ drops }) => drops).map(({ id }) => id))
        return garbage.collect({ ...options, dryRunWithout }, collected)
      }
      inOrder(
        unfinished.value,
        ({ id }, next) => gateway.deleteUnfinished(id, next),
        (deleted) => (deleted.ok ? garbage.collect(options, collected) : done(deleted)),
      )
    })
  }

  /** By id, what deleting each image and interrupted import frees: its chunks that nothing else contains, once. */
  #measureFreed(items: readonly PruneItem[], done: (freed: ReadonlyMap<string, number>) => void): void {
    const { garbage, gateway } = this.#ports
    const images = items.filter(({ drops }) => drops).map(({ id }) => id)
    gateway.unfinished((unfinished) => {
      const imports = unfinished.ok ? unfinished.value.map(({ id }) => id) : []
      if (images.length + imports.length === 0) return done(new Map())
      garbage.mark(new Set([...images, ...imports]), (used) => {
        // The collection fails for the same reason, and reports it.
        if (!used.ok) return done(new Map())
        const addImports = (sizes: readonly number[]): void =>
          gateway.unfinished((rest) => {
            const freed = new Map(images.map((image, index) => [image, sizes[index] ?? 0]))
            for (const { id, bytes } of rest.ok ? rest.value.map(importItem) : []) freed.set(id, bytes)
            done(freed)
          }, used.value)
        measureImages(this.#ports, images, addImports, used.value)
      })
    })
  }
}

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
  name: `${chunks} chunks`,
  bytes: bytes + fileBytes,
  drops: chunks > 0,
  why: 'no image contains them then',
})
