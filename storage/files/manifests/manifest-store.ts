/**
 * Stores manifests in files named by their images. Each page is verified against that name when it is read
 * (manifest-file.ts). A manifest that is derived from another has version 3, and shares its pages (shared-manifests.ts).
 *
 * Invariants: the pages of a manifest are synced before its file gets its name, and are freed only after the deletion of that file
 * is synced. The file of one image is replaced or deleted by one call at a time.
 */
import { open, readdir, rename, rm, stat, unlink } from 'node:fs/promises'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { failureOf, GodwitError } from '../../../protocols/errors.ts'
import type { ImageId } from '../../../protocols/ids.ts'
import { MANIFEST_DRAFTS_KEPT } from '../../../protocols/limits.ts'
import { failed, ok, type Done, type Outcome } from '../../../protocols/outcome.ts'
import { answer } from '../../images/answer-promise.ts'
import { isSameSize } from '../../images/changes.ts'
import type { ManifestDraft, ManifestStore, IncompleteManifest } from '../../images/chunk-store.ts'
import {
  groupOf,
  invalidImage,
  type Manifest,
  partsOf,
  sizeFault,
  isZeroGroup,
  type Seen,
  unseenPartsOf,
} from '../../images/manifest.ts'
import {
  type DiskSize,
  GROUP_CHUNKS,
  groupChunks,
  groupCount,
  HASH_BYTES,
  isGroup,
  type Tree,
} from '../../images/merkle.ts'
import { exists, fileFailure, namesIn, PARTIAL, syncFolder, writeWhole } from '../system/durable.ts'
import { ifMissing } from '../system/missing.ts'
import { turns } from '../system/turns.ts'
import { type DraftFile, openDraft } from './manifest-draft.ts'
import { FileHashes, filePages, type ManifestHead, readHead } from './manifest-file.ts'
import { PageCache } from './page-cache.ts'
import { PartFile } from './part-file.ts'
import { SharedDraft } from './shared-draft.ts'
import {
  encodeShared,
  readShared,
  releaseTables,
  retainTables,
  type SharedHead,
  sharedPages,
} from './shared-manifests.ts'
import { pairFolders } from './store-marks.ts'

/** The file suffix of incomplete manifests. */
const DRAFT = '.draft'
/** The name of the file with the pages that manifests share. */
const PARTS = 'parts'
const FILE = /^([0-9a-f]{64})\.manifest$/
/** The most manifests that are kept open. Each takes 2 KiB of memory per terabyte of its disk. */
const OPENED_MAX = 64
/** The number of manifest parts that are read before yielding to the event loop, which takes about a millisecond. */
const WALK_PARTS = 64

/**
 * Opens the manifest store in `folder`.
 * @param chunks The folder of the chunks to which these manifests refer.
 */
export async function openManifestStore(folder: string, chunks?: string): Promise<Outcome<ManifestStore>> {
  try {
    const images = await namesIn(folder, FILE, (file) => file.endsWith(PARTIAL))
    await removeOldDrafts(folder)
    const store = new FileManifestStore(folder, images)
    await store.countReferences()
    if (chunks !== undefined) store.whyIncomplete = await pairFolders(chunks, folder)
    return ok(store)
  } catch (error) {
    return failed(fileFailure(error, folder))
  }
}

class FileManifestStore implements ManifestStore {
  whyIncomplete: ManifestStore['whyIncomplete']
  readonly #folder: string
  readonly #images: Set<ImageId>
  readonly #pages = new PageCache()
  /** The cache of open manifests, least recently opened first. */
  readonly #opened = new Map<ImageId, Manifest>()
  /** The manifests that have changed on disk. They are unusable until they are stored again. */
  readonly #damaged = new Set<ImageId>()
  readonly #parts: PartFile
  /**
   * For each intact manifest of version 3, the slots of its tables in the file of shared pages. The rest of its header
   * is read on demand.
   */
  readonly #shared = new Map<ImageId, SharedHead['tables']>()
  /** For each image whose file is being changed, the last change in its queue. */
  readonly #changes = new Map<ImageId, Promise<unknown>>()
  /**
   * The queue that runs deletions one at a time. Otherwise the syncs for thousands of recovery points would leave no
   * thread for Raft's syncs.
   */
  readonly #removals = turns()
  #drafts = 0

  constructor(folder: string, images: Set<ImageId>) {
    this.#folder = folder
    this.#images = images
    this.#parts = new PartFile(join(folder, PARTS))
  }

  /** Rebuilds the reference counts of shared pages from the manifests on disk. Call it once, before any other method. */
  async countReferences(): Promise<void> {
    let isUncertain = false
    for (const [at, image] of [...this.#images].entries()) {
      if (at % WALK_PARTS === 0) await setImmediate()
      try {
        const head = readShared(this.#pathOf(image), image)
        if (head === undefined) continue
        retainTables(this.#parts, head.tables)
        this.#shared.set(image, [...head.tables])
      } catch (error) {
        // A manifest that cannot be read now may still be intact and use any slot in the file of shared pages, so all
        // slots are then retained.
        if (failureOf(error).code !== 'DATA_CORRUPT') isUncertain = true
      }
    }
    if (isUncertain) this.#parts.retainAll()
    this.#parts.trim()
  }

  has(image: ImageId): boolean {
    return this.#images.has(image)
  }

  list(): ImageId[] {
    return [...this.#images]
  }

  damaged(): ImageId[] {
    return [...this.#damaged].sort()
  }

  get(image: ImageId, done: Done<Manifest>): void {
    this.#answer(done, () => this.#get(image))
  }

  put(manifest: Manifest, done: Done<void>): void {
    this.#answer(done, async () => {
      const { image, bytes, chunkBytes } = manifest
      const draft = await this.#newDraft({ bytes, chunkBytes })
      try {
        for (let group = 0; group < groupCount(manifest); group++) {
          draft.set(group * GROUP_CHUNKS, groupOf(manifest, group))
          await setImmediate()
        }
      } catch (error) {
        await draft.remove()
        throw error
      }
      await this.#finish(draft, image)
    })
  }

  remove(image: ImageId, done: Done<void>): void {
    this.#answer(done, async () => {
      if (!this.#images.delete(image)) throw notFound(image)
      this.#opened.delete(image)
      this.#damaged.delete(image)
      await this.#change(image, async () => {
        // The image is unlisted again, because a change that was ahead in the queue may have added it back.
        this.#images.delete(image)
        this.#opened.delete(image)
        // Current readers of the manifest can continue after the deletion, for as long as their pages exist.
        await this.#removals(async () => {
          await unlink(this.#pathOf(image))
          await syncFolder(this.#folder)
        })
        this.#setShared(image, undefined)
      })
    })
  }

  walk(image: ImageId, take: (part: Uint8Array) => void, done: Done<void>, seen?: Seen): void {
    this.#answer(done, async () => {
      await setImmediate()
      const manifest = await this.#get(image)
      let read = 0
      try {
        for (const part of seen === undefined ? partsOf(manifest) : unseenPartsOf(manifest, seen)) {
          take(part)
          if (++read % WALK_PARTS === 0) await setImmediate()
        }
      } catch (error) {
        throw this.#images.has(image) ? error : notFound(image)
      }
    })
  }

  derive(base: Manifest, size: DiskSize, image: ImageId | undefined, done: Done<ManifestDraft>): void {
    this.#answer(done, async () => {
      const tables = isSameSize(base, size) ? this.#shared.get(base.image) : undefined
      const own = tables && this.#openShared(base.image)
      const shared = tables && own && { tables, hashes: own.hashes }
      const draft = new SharedDraft(this.#parts, checked(size), shared)
      const derived: ManifestDraft = {
        set: (index, hashes) => draft.set(index, hashes),
        finish: (finished) =>
          this.#answer(finished, () => this.#finishShared(draft, image).finally(() => draft.release())),
        drop: () => draft.release(),
      }
      return shared === undefined ? copyHashes(base, size, derived) : derived
    })
  }

  begin(size: DiskSize, image: ImageId | undefined, done: Done<ManifestDraft>): void {
    this.#answer(done, () => this.#begin(size, image))
  }

  async #begin(size: DiskSize, image: ImageId | undefined): Promise<ManifestDraft> {
    const draft = await this.#newDraft(size)
    return {
      set: (index, hashes) => draft.set(index, hashes),
      finish: (finished) => this.#answer(finished, () => this.#finish(draft, image)),
      drop: () => void draft.remove().catch(() => {}),
    }
  }

  receive(tree: Tree, done: Done<IncompleteManifest>): void {
    this.#answer(done, async () => {
      const { image } = tree
      const { draft, missing } = await this.#openReceived(tree)
      return {
        draft: {
          set: (index, hashes) => draft.set(index, hashes),
          finish: (finished) => this.#answer(finished, () => this.#finish(draft, image)),
          drop: () => void draft.close().catch(() => {}),
        },
        missing,
      }
    })
  }

  pending(image: ImageId, done: Done<Tree | undefined>): void {
    this.#answer(done, async () => {
      try {
        const file = await open(this.#draftOf(image), 'r')
        try {
          const head = await readHead(file)
          return 'image' in head && head.image === image
            ? { ...head.size, image, tops: head.tops }
            : undefined
        } finally {
          await file.close()
        }
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
        throw error
      }
    })
  }

  async #openReceived(tree: Tree): Promise<{ draft: DraftFile; missing: number[] }> {
    const { bytes, chunkBytes } = tree
    const path = this.#draftOf(tree.image)
    const isNew = !(await exists(path))
    if (isNew) await removeOldDrafts(this.#folder)
    const draft = await openDraft(path, { bytes, chunkBytes }, isNew)
    try {
      const missing: number[] = []
      if (isNew) draft.writeTree(tree)
      const room = draft.groupBuffer()
      for (let group = 0; group < groupCount(tree); group++)
        // A new manifest file is all zeros, so only its non-zero groups of hashes are missing. In a resumed file each
        // group is verified.
        if (
          isNew ? !isZeroGroup(tree.tops, group) : !isGroup(tree, group, await draft.readGroup(group, room))
        )
          missing.push(group)
      return { draft, missing }
    } catch (error) {
      await draft.close()
      throw error
    }
  }

  #draftOf(image: ImageId): string {
    return join(this.#folder, `${image}${DRAFT}`)
  }

  #pathOf(image: ImageId): string {
    return join(this.#folder, `${image}.manifest`)
  }

  async #newDraft(size: DiskSize): Promise<DraftFile> {
    return openDraft(join(this.#folder, `${process.pid}-${++this.#drafts}${PARTIAL}`), checked(size), true)
  }

  async #finish(draft: DraftFile, image: ImageId | undefined): Promise<Manifest> {
    try {
      const head = await draft.seal(image)
      return await this.#change(head.image, async () => {
        // An intact shared manifest of the same image is kept instead of the draft, because its readers rely on its
        // slots in the file of shared pages.
        if (this.#shared.has(head.image) && this.#isIntact(head.image)) {
          await unlink(draft.path)
          return this.#get(head.image)
        }
        await rename(draft.path, this.#pathOf(head.image))
        await syncFolder(this.#folder)
        this.#setShared(head.image, undefined)
        return this.#add(head)
      })
    } catch (error) {
      // The manifest's groups of chunk hashes that have arrived are kept for another attempt, once the disk has space.
      const keeps =
        draft.path.endsWith(DRAFT) && failureOf(error).code !== 'IMAGE_INVALID' && !draft.isDoubtful
      await (keeps ? draft.close() : draft.remove()).catch(() => {})
      throw error
    }
  }

  async #finishShared(draft: SharedDraft, image: ImageId | undefined): Promise<Manifest> {
    const head = await draft.seal(image)
    return this.#change(head.image, async () => {
      const held = await this.#get(head.image).catch(() => undefined)
      if (held !== undefined) return held
      // If writing fails the manifest's file may exist all the same, so its slots in the file of shared pages stay in
      // use until the next start.
      retainTables(this.#parts, head.tables)
      await writeWhole(this.#pathOf(head.image), (file) => file.writeFile(encodeShared(head)))
      this.#setShared(head.image, head)
      return this.#add(head)
    })
  }

  #isIntact(image: ImageId): boolean {
    return this.#images.has(image) && !this.#damaged.has(image)
  }

  /**
   * Records which slots in the file of shared pages an image's manifest uses, and releases those of its previous file.
   * That file must already be durably replaced or deleted.
   */
  #setShared(image: ImageId, head: SharedHead | undefined): void {
    const earlier = this.#shared.get(image)
    if (head === undefined) this.#shared.delete(image)
    else this.#shared.set(image, [...head.tables])
    if (earlier !== undefined) releaseTables(this.#parts, earlier)
  }

  #change<T>(image: ImageId, run: () => Promise<T>): Promise<T> {
    const result = (this.#changes.get(image) ?? Promise.resolve()).then(run)
    const forget = (): void => {
      if (this.#changes.get(image) === ended) this.#changes.delete(image)
    }
    const ended = result.then(forget, forget)
    this.#changes.set(image, ended)
    return result
  }

  #add(head: ManifestHead): Manifest {
    // Readers of this image use the new file from now on.
    this.#pages.close(this.#pathOf(head.image))
    this.#damaged.delete(head.image)
    this.#images.add(head.image)
    return this.#open(head)
  }

  async #get(image: ImageId): Promise<Manifest> {
    if (!this.#images.has(image)) throw notFound(image)
    if (this.#damaged.has(image)) throw this.#corrupt(image, 'the disk has changed it')
    const opened = this.#opened.get(image)
    if (opened !== undefined) return opened
    const shared = this.#shared.has(image) && this.#openShared(image)
    if (shared) return shared
    const file = await open(this.#pathOf(image), 'r')
    try {
      const head = await readHead(file)
      if ('image' in head && head.image === image) return this.#open(head)
      if ('version' in head && head.version === 3) throw this.#corrupt(image, 'the disk has changed it')
      const version = 'version' in head ? `its version is ${head.version}` : undefined
      throw this.#corrupt(image, 'why' in head ? head.why : (version ?? 'it is not what its name says'))
    } finally {
      await file.close()
    }
  }

  /** Opens a manifest of version 3. Returns `undefined` if its file is gone or has changed. */
  #openShared(image: ImageId): Manifest | undefined {
    const opened = this.#opened.get(image)
    if (opened !== undefined || !this.#images.has(image)) return opened
    const head = readShared(this.#pathOf(image), image)
    return head && this.#open(head)
  }

  #open(head: ManifestHead): Manifest {
    const { image, size } = head
    const shared = this.#shared.get(image)
    const damaged = (): void => {
      // A failed read means damage only if the manifest is still current. Otherwise the reader has read pages that the
      // image no longer owns.
      if (this.#images.has(image) && this.#shared.get(image) === shared) this.#damaged.add(image)
    }
    const pages =
      shared === undefined
        ? filePages(this.#pathOf(image), size, this.#pages)
        : sharedPages(this.#parts, { size, tables: shared })
    const hashes = new FileHashes(pages, head, this.#pages, damaged)
    const manifest = { image, ...size, hashes }
    this.#opened.delete(image)
    this.#opened.set(image, manifest)
    for (const oldest of this.#opened.keys()) {
      if (this.#opened.size <= OPENED_MAX) break
      this.#opened.delete(oldest)
    }
    return manifest
  }

  #corrupt(image: ImageId, why: string): GodwitError {
    this.#damaged.add(image)
    return new GodwitError({ code: 'DATA_CORRUPT', what: this.#pathOf(image), why })
  }

  #answer<T>(done: Done<T>, run: () => Promise<T>): void {
    answer(done, run, (error) => fileFailure(error, this.#folder))
  }
}

const notFound = (image: ImageId): GodwitError =>
  new GodwitError({ code: 'NOT_FOUND', what: 'image', name: image })

function checked({ bytes, chunkBytes }: DiskSize): DiskSize {
  const fault = sizeFault({ bytes, chunkBytes })
  if (fault !== undefined) throw invalidImage('a new image', fault)
  return { bytes, chunkBytes }
}

/**
 * Copies the chunk hashes of `base` into the draft of a new manifest, up to the end of the new disk. Drops the draft if
 * copying fails.
 */
async function copyHashes(base: Manifest, size: DiskSize, draft: ManifestDraft): Promise<ManifestDraft> {
  try {
    for (let group = 0; group < Math.min(groupCount(base), groupCount(size)); group++) {
      // Groups of hashes that stand only for zeros are skipped, because the new manifest starts as all zeros.
      if (isZeroGroup(base.hashes.tops, group)) continue
      draft.set(group * GROUP_CHUNKS, groupOf(base, group).subarray(0, groupChunks(size, group) * HASH_BYTES))
      await setImmediate()
    }
    return draft
  } catch (error) {
    draft.drop()
    throw error
  }
}

/** Removes the oldest incomplete manifests beyond MANIFEST_DRAFTS_KEPT. */
async function removeOldDrafts(folder: string): Promise<void> {
  const drafts: { path: string; mtimeMs: number }[] = []
  for (const name of await readdir(folder)) {
    const path = join(folder, name)
    // Another download may finish its draft meanwhile.
    const found = name.endsWith(DRAFT) && (await stat(path).catch(ifMissing(undefined)))
    if (found) drafts.push({ path, mtimeMs: found.mtimeMs })
  }
  const oldest = drafts.sort((one, other) => other.mtimeMs - one.mtimeMs)
  for (const { path } of oldest.slice(MANIFEST_DRAFTS_KEPT)) await rm(path, { force: true })
}
