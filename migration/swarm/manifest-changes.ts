/**
 * Fetches a manifest as its differences from an earlier manifest of the same size that this peer holds. For each group
 * whose hash differs:
 *
 *   leaves-of ─▶ leaves: a sum for each part ─▶ slices-of: this peer's sums of the parts that differ ─▶ slices that differ
 *
 * The source need not hold the earlier image. A changed chunk costs at most 400 bytes, a changed group 1 KiB
 * (storage/images/changes.ts). The result is verified by the image's name. Sums may collide, so a wrong result is not
 * blamed on the source: the manifest is then fetched in groups.
 *
 * Bounds: MANIFEST_CHANGES_AHEAD groups in progress, MANIFEST_CHANGES_BYTES_MAX of slices.
 */
import {
  MANIFEST_CHANGES_AHEAD,
  MANIFEST_CHANGES_BYTES_MAX,
  MANIFEST_SLICES_MAX,
} from '../../protocols/limits.ts'
import { type ChangeAnswer, type ChangeRequest, encode } from '../../protocols/swarm/messages.ts'
import {
  isSameAt,
  leafSums,
  PART_SLICES,
  SLICE_BYTES,
  sliceAt,
  sliceSums,
  SUM_BYTES,
} from '../../storage/images/changes.ts'
import type { ManifestDraft, ManifestStore } from '../../storage/images/chunk-store.ts'
import type { Manifest } from '../../storage/images/manifest.ts'
import { GROUP_PARTS, groupCount, HASH_BYTES, partCount, type Tree } from '../../storage/images/merkle.ts'

type Callbacks = {
  ask(request: ChangeRequest): void
  found(manifest: Manifest): void
  /** Called if fetching the differences has failed, so that the manifest must be fetched in whole groups. */
  givenUp(): void
  bad(why: string): void
}

export class ManifestChanges {
  readonly #like: Manifest
  readonly #callbacks: Callbacks
  /** The groups of chunk hashes that differ from the earlier manifest and are not requested yet. */
  readonly #waiting: number[]
  /**
   * The groups of the manifest's chunk hashes that are being fetched. The value is `leaves` while the checksums of a
   * group's parts are awaited, and then the lowest slice number that may come next.
   */
  readonly #asked = new Map<number, 'leaves' | number>()
  #draft: ManifestDraft | undefined
  #bytes = 0
  #ended = false

  constructor(tree: Tree, like: Manifest, manifests: ManifestStore, callbacks: Callbacks) {
    this.#like = like
    this.#callbacks = callbacks
    const groups = Array.from({ length: groupCount(tree) }, (_, group) => group)
    this.#waiting = groups.filter((group) => !isSameAt(tree.tops, like.hashes.tops, group))
    manifests.derive(like, like, tree.image, (outcome) => {
      if (this.#ended) return outcome.ok ? outcome.value.drop() : undefined
      if (!outcome.ok) return this.#giveUp()
      this.#draft = outcome.value
      this.#advance()
    })
  }

  receive(answer: ChangeAnswer): void {
    if (this.#ended) return
    let isValid: boolean
    try {
      isValid = answer.kind === 'leaves' ? this.#compare(answer) : this.#apply(answer)
    } catch {
      // The earlier manifest is damaged, or the disk is full. Falls back to fetching whole groups, which reports the
      // error if it persists.
      return this.#giveUp()
    }
    if (!isValid) this.#callbacks.bad('changes of a manifest that were not asked for')
    else if (this.#bytes > MANIFEST_CHANGES_BYTES_MAX) this.#giveUp()
    else this.#advance()
  }

  stop(): void {
    this.#ended = true
    this.#draft?.drop()
    this.#draft = undefined
  }

  #compare({ group, sums }: Extract<ChangeAnswer, { kind: 'leaves' }>): boolean {
    if (this.#asked.get(group) !== 'leaves') return false
    const own = leafSums(this.#like, group)
    if (own.length !== sums.length) return false
    const all = Array.from({ length: own.length / SUM_BYTES }, (_, part) => part)
    const parts = all.filter((part) => !isSameAt(own, sums, part, SUM_BYTES))
    const ofSlices = parts.map((part) => sliceSums(this.#like.hashes.part(group * GROUP_PARTS + part)))
    this.#asked.set(group, 0)
    this.#callbacks.ask({ kind: 'slices-of', group, parts, sums: Buffer.concat(ofSlices) })
    return true
  }

  #apply({ group, slices, data, last }: Extract<ChangeAnswer, { kind: 'slices' }>): boolean {
    let next = this.#asked.get(group)
    if (typeof next !== 'number' || (slices.length === 0 && !last)) return false
    let at = 0
    for (const slice of slices) {
      const { first, chunks } = sliceAt(this.#like, group, slice)
      const end = at + chunks * HASH_BYTES
      if (slice < next || chunks === 0 || end > data.length) return false
      this.#draft?.set(first, data.subarray(at, end))
      next = slice + 1
      at = end
    }
    this.#bytes += at
    if (last) this.#asked.delete(group)
    else this.#asked.set(group, next)
    return at === data.length
  }

  #advance(): void {
    for (const group of this.#waiting.splice(0, MANIFEST_CHANGES_AHEAD - this.#asked.size)) {
      this.#asked.set(group, 'leaves')
      this.#callbacks.ask({ kind: 'leaves-of', group })
    }
    const draft = this.#draft
    if (this.#asked.size > 0 || draft === undefined) return
    this.#draft = undefined
    draft.finish((outcome) => {
      if (this.#ended) return
      if (outcome.ok) this.#callbacks.found(outcome.value)
      else this.#giveUp()
    })
  }

  #giveUp(): void {
    this.stop()
    this.#callbacks.givenUp()
  }
}

/** Whether a source can answer this request for the changed parts of the image's manifest. */
export function isChangeOf(manifest: Manifest, request: ChangeRequest): boolean {
  if (request.group >= groupCount(manifest)) return false
  if (request.kind === 'leaves-of') return true
  const { group, parts, sums } = request
  const fits = (part: number, at: number): boolean =>
    part > (parts[at - 1] ?? -1) && group * GROUP_PARTS + part < partCount(manifest)
  return sums.length === parts.length * PART_SLICES * SUM_BYTES && parts.every(fits)
}

/**
 * Yields the frames of a source's answer to a request for a manifest's differences from an earlier manifest. Throws as
 * `Hashes.part` does.
 */
export function* changeFrames(manifest: Manifest, request: ChangeRequest): Generator<Uint8Array> {
  const { group } = request
  if (request.kind === 'leaves-of')
    return yield encode({ kind: 'leaves', group, sums: leafSums(manifest, group) })
  const slices: number[] = []
  const hashes: Uint8Array[] = []
  const frame = (last: boolean): Uint8Array =>
    encode({ kind: 'slices', group, slices: slices.splice(0), data: Buffer.concat(hashes.splice(0)), last })
  for (const [at, part] of request.parts.entries()) {
    if (slices.length + PART_SLICES > MANIFEST_SLICES_MAX) yield frame(false)
    const page = manifest.hashes.part(group * GROUP_PARTS + part)
    const own = sliceSums(page)
    const theirs = request.sums.subarray(at * PART_SLICES * SUM_BYTES)
    for (let slice = 0; slice * SLICE_BYTES < page.length; slice++) {
      if (isSameAt(own, theirs, slice, SUM_BYTES)) continue
      slices.push(part * PART_SLICES + slice)
      hashes.push(new Uint8Array(page.subarray(slice * SLICE_BYTES, (slice + 1) * SLICE_BYTES)))
    }
  }
  yield frame(true)
}
