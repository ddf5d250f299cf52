/**
 * A sketch of an image: a sample of its fingerprints, chosen in the same way for every image, so that two sketches show
 * how much of one image the other contains. It keeps all fingerprints below 2^(48 - shift) (FracMinHash; Irber et al.,
 * sourmash gather, 2022). Unlike keeping the k smallest (MinHash), this measures containment, so a small image inside a
 * large one is found. One block in 256 takes 6 KiB for each GiB of content; larger images use a higher `shift`.
 *
 *   u8 shift, 6 bytes for each fingerprint, ascending
 */
import { GodwitError } from '../../protocols/errors.ts'
import type { ImageId } from '../../protocols/ids.ts'
import { BASES_MAX, SKETCH_FINGERPRINTS_MAX } from '../../protocols/limits.ts'
import { FINGERPRINT_BYTES, fingerprintAt, setFingerprint } from './fingerprint.ts'

export type Sketch = {
  /** The sample contains one block in 2^shift. */
  readonly shift: number
  /** The sampled fingerprints, which are distinct, in ascending order, and all below 2^(48 - shift). */
  readonly fingerprints: Float64Array
}

/**
 * The densest sampling of an image's block fingerprints, with 1,024 samples per GiB. Another image that has a hundredth
 * of that GiB shares about ten samples.
 */
const SHIFT_MIN = 8
const SHIFT_MAX = 40
/**
 * The least share of a wanted image's content that a local image must add to be chosen as a base, a source of its
 * blocks. With less, reading the base's block list is not worthwhile.
 */
const SHARE_MIN = 0.01

/**
 * Makes a sketch (a sample of an image's block fingerprints) from the list of fingerprints, read in parts or at once.
 * Skips blocks of zeros.
 */
export class SketchBuilder {
  #shift = SHIFT_MIN
  #kept = new Set<number>()

  add(list: Uint8Array): void {
    for (let at = 0; at < list.length / FINGERPRINT_BYTES; at++) {
      const fingerprint = fingerprintAt(list, at)
      if (fingerprint === 0 || fingerprint >= 2 ** (48 - this.#shift)) continue
      this.#kept.add(fingerprint)
      while (this.#kept.size > SKETCH_FINGERPRINTS_MAX && this.#shift < SHIFT_MAX)
        this.#kept = below(this.#kept, ++this.#shift)
    }
  }

  sketch(): Sketch {
    return { shift: this.#shift, fingerprints: Float64Array.from(this.#kept).sort() }
  }
}

const below = (some: Iterable<number>, shift: number): Set<number> =>
  new Set([...some].filter((fingerprint) => fingerprint < 2 ** (48 - shift)))

export function sketchOf(...lists: readonly Uint8Array[]): Sketch {
  const sketching = new SketchBuilder()
  for (const list of lists) sketching.add(list)
  return sketching.sketch()
}

/**
 * Greedily chooses the bases, the local images that together contain most of `target`: each base adds the most content
 * that the previous bases lack. Returns at most BASES_MAX bases, the best first.
 */
export function chooseBases(
  target: Sketch,
  candidates: readonly { readonly image: ImageId; readonly sketch: Sketch }[],
): ImageId[] {
  const left = new Set(target.fingerprints)
  const minShared = Math.max(1, left.size * SHARE_MIN) * 2 ** target.shift
  const rest = new Map(candidates.map(({ image, sketch }) => [image, sketch]))
  const bases: ImageId[] = []
  while (bases.length < BASES_MAX && rest.size > 0) {
    let best: ImageId | undefined
    let bestShared = 0
    for (const [image, sketch] of rest) {
      const brings = countShared(left, sketch) * 2 ** Math.max(target.shift, sketch.shift)
      if (brings > bestShared) [best, bestShared] = [image, brings]
    }
    if (best === undefined || bestShared < minShared) break
    for (const fingerprint of (rest.get(best) as Sketch).fingerprints) left.delete(fingerprint)
    rest.delete(best)
    bases.push(best)
  }
  return bases
}

/** Returns how many fingerprints of `left` are in `sketch`, which is a sample of an image's block fingerprints. */
function countShared(left: ReadonlySet<number>, sketch: Sketch): number {
  let count = 0
  for (const fingerprint of sketch.fingerprints) if (left.has(fingerprint)) count++
  return count
}

export function encodeSketch({ shift, fingerprints }: Sketch): Uint8Array {
  const encoded = new Uint8Array(1 + fingerprints.length * FINGERPRINT_BYTES)
  encoded[0] = shift
  const list = encoded.subarray(1)
  fingerprints.forEach((fingerprint, at) => setFingerprint(list, at, fingerprint))
  return encoded
}

/**
 * Decodes and validates a sketch, a sample of an image's block fingerprints.
 * @throws GodwitError FRAME_INVALID, and no other error, whatever the bytes are.
 */
export function decodeSketch(encoded: Uint8Array): Sketch {
  const [shift = 0] = encoded
  const list = encoded.subarray(1)
  const count = list.length / FINGERPRINT_BYTES
  if (shift < SHIFT_MIN || shift > SHIFT_MAX || !Number.isInteger(count) || count > SKETCH_FINGERPRINTS_MAX)
    return refuse()
  const fingerprints = Float64Array.from({ length: count }, (_, at) => fingerprintAt(list, at))
  let before = 0
  for (const fingerprint of fingerprints) {
    if (fingerprint <= before) return refuse()
    before = fingerprint
  }
  return before < 2 ** (48 - shift) ? { shift, fingerprints } : refuse()
}

const refuse = (): never => {
  throw new GodwitError({ code: 'FRAME_INVALID', at: 'a sketch', expected: 'a sample in order' })
}
