/**
 * Manages kept copies, which are the disks of VMs that have moved away. They make a move back cheap, and are a second
 * copy of the data. When space is needed, the oldest are deleted first.
 *
 * Invariant: the only copy of data is never deleted, except by an operator with --force. A kept copy is deletable only
 * while another peer holds all images with the same content as its disks (remote-copies.ts). Disks that were archived
 * without being captured have no such images, and stay.
 *
 *   delete a copy: list its images as being deleted ─▶ ask which peers hold them ─▶ delete the disks
 *                  ─▶ delete manifests that have no reference any more
 */
import type { Clock } from '../../../../protocols/clock.ts'
import type { Directory } from '../../../../protocols/directory.ts'
import { imagesOf } from '../../../../protocols/disk-state.ts'
import type { ImageId, PeerId } from '../../../../protocols/ids.ts'
import { refuse } from '../../../../protocols/outcome.ts'
import type { ChunkStore, ManifestStore } from '../../../../storage/images/chunk-store.ts'
import { attempt, type Routine, Runner, waitFor } from '../../../base/routine.ts'
import type { Disks, KeptCopy } from '../../../drivers/disks.ts'
import type { KeptView } from '../../../rpc/views.ts'
import { deleteImage } from './pruning.ts'
import { imagesOfCopy, type Owner, type RetentionFacts } from './references.ts'
import type { ConfirmedCopies, RemoteCopies } from './remote-copies.ts'
import { measureImages } from './stored-chunks.ts'

type Ports = {
  readonly chunks: Pick<ChunkStore, 'sizes'>
  readonly clock: Clock
  readonly directory: Pick<Directory, 'withdraw'>
  readonly disks: Pick<Disks, 'dropKeptCopy' | 'keptCopies' | 'keptCopyBytes'>
  readonly manifests: ManifestStore
}

type Deletion = {
  /** Whether to delete the disks that a VM has left on this host even if no other peer is known to hold the same data. */
  readonly force?: boolean
  /** Whether to only check that the copy could be deleted. */
  readonly dryRun?: boolean
}

export class KeptCopies {
  readonly #ports: Ports
  readonly #runner: Runner
  readonly #facts: RetentionFacts
  readonly #remoteCopies: RemoteCopies
  /** The measured size of each kept copy (the disks of a VM that has moved away), keyed by its name. */
  readonly #bytes = new Map<string, number>()
  #measuring = false

  constructor(ports: Ports, facts: RetentionFacts, remoteCopies: RemoteCopies) {
    this.#ports = ports
    this.#runner = new Runner(ports.clock)
    this.#facts = facts
    this.#remoteCopies = remoteCopies
  }

  /**
   * Returns the total size of the kept copies, the disks of VMs that have moved away. A new copy counts as 0 until it
   * is measured, and this call starts the measurement.
   */
  bytes(): number {
    const names = this.#ports.disks.keptCopies().map(({ name }) => name)
    if (!this.#measuring && names.some((name) => !this.#bytes.has(name))) this.#runner.run(this.#measure())
    return names.reduce((sum, name) => sum + (this.#bytes.get(name) ?? 0), 0)
  }

  /**
   * Measures all kept copies (disks of VMs that have moved away), because the size of a copy changes when another copy
   * with the same base file is deleted.
   */
  *#measure(): Routine {
    const { disks } = this.#ports
    const names = disks.keptCopies().map(({ name }) => name)
    for (const name of this.#bytes.keys()) if (!names.includes(name)) this.#bytes.delete(name)
    this.#measuring = true
    for (const name of names) {
      const bytes = yield* attempt(waitFor<number>((done) => disks.keptCopyBytes(name, done)))
      this.#bytes.set(name, bytes.ok ? bytes.value : 0)
    }
    this.#measuring = false
  }

  /**
   * Returns all kept copies (the disks of VMs that have moved away), the oldest first, each with a peer that holds the
   * same data.
   */
  *list(): Routine<KeptView[]> {
    const { kept, remote } = yield* this.#survey()
    return kept.map((copy) => this.#viewOf(copy, remote))
  }

  #viewOf(copy: KeptCopy, remote: ConfirmedCopies): KeptView {
    const { name, vm, atMs, content } = copy
    const holder = this.#holderOf(copy, remote)
    const unique = holder === undefined ? '' : this.#facts.peerName(holder)
    const elsewhere = unique.slice(unique.indexOf('/') + 1)
    const withSite = unique !== elsewhere && { withSite: { elsewhere: unique } }
    const since = new Date(atMs).toISOString()
    const bytes = this.#bytes.get(name) ?? 0
    return { name, vm, since, bytes, images: imagesOf(content), elsewhere, ...withSite }
  }

  /**
   * Returns the kept copies (the disks of VMs that have moved away) that can be deleted, the oldest first, and the most
   * space that deleting all of them would free.
   */
  *findDeletable(): Routine<{ copies: readonly KeptCopy[]; bytes: number }> {
    const { kept, remote } = yield* this.#survey()
    const copies = kept.filter((copy) => this.#holderOf(copy, remote) !== undefined)
    const diskBytes = copies.reduce((sum, { name }) => sum + (this.#bytes.get(name) ?? 0), 0)
    const references = this.#facts.references()
    const isOwn = ({ kind, name }: Owner): boolean => kind === 'kept' && copies.some(({ vm }) => vm === name)
    // The chunks of images to which only these kept copies (disks of VMs that have moved away) refer are freed as well.
    const images = [...new Set(copies.flatMap(imagesOfCopy))].filter((image) =>
      references.get(image)?.every(isOwn),
    )
    const sizes = yield* measureImages(this.#ports, images)
    return { copies, bytes: sizes.reduce((sum, bytes) => sum + bytes, diskBytes) }
  }

  /**
   * Deletes the kept disks of a VM that has left, and manifests that have no reference after that. Fails with ONLY_COPY
   * or BUSY if the copy has to stay.
   */
  *delete(copy: KeptCopy, { dryRun = false, force = false }: Deletion): Routine {
    const { disks, manifests } = this.#ports
    const { content, name } = copy
    const listed = imagesOfCopy(copy).filter((image) => this.#remoteCopies.beginDeletion(image))
    try {
      if (!content.every(({ image }) => listed.includes(image)))
        refuse({ code: 'BUSY', vm: name, by: 'another command deletes its images' })
      const remote = yield* this.#remoteCopies.confirm(listed, this.#facts.otherPeers())
      const unknown = this.#facts.whyUnknown()
      if (unknown !== undefined) refuse({ code: 'BUSY', vm: name, by: unknown })
      if (!force && this.#holderOf(copy, remote) === undefined) refuse({ code: 'ONLY_COPY', copy: name })
      if (dryRun) return
      yield* waitFor((done) => disks.dropKeptCopy(name, done))
      this.#bytes.delete(name)
      for (const image of listed)
        if (manifests.has(image) && this.#isRemote(image, remote) && !this.#facts.references().has(image))
          yield* waitFor((done) => deleteImage(this.#ports, image, done))
    } finally {
      for (const image of listed) this.#remoteCopies.endDeletion(image)
    }
  }

  /** Measures the kept disks of all VMs that have left, and asks which peers hold their images. */
  *#survey(): Routine<{ kept: readonly KeptCopy[]; remote: ConfirmedCopies }> {
    yield* this.#measure()
    const kept = this.#ports.disks.keptCopies()
    const images = new Set(kept.flatMap(({ content }) => imagesOf(content)))
    return { kept, remote: yield* this.#remoteCopies.confirm([...images], this.#facts.otherPeers()) }
  }

  /**
   * Returns a peer that holds the same data as a kept copy. Returns `undefined` if no such peer is known, or if the
   * disks were never captured as images.
   */
  #holderOf({ content }: KeptCopy, remote: ConfirmedCopies): PeerId | undefined {
    return content.every(({ image }) => this.#isRemote(image, remote))
      ? remote.get(content[0]?.image ?? '')?.peer
      : undefined
  }

  #isRemote(image: ImageId, remote: ConfirmedCopies): boolean {
    return this.#ports.clock.nowMs() < (remote.get(image)?.untilMs ?? 0)
  }
}
