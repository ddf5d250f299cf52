/**
 * Collects the damaged parts of a disk for which an export has written zeros. A job's result holds only strings, so the
 * parts are encoded as `OFFSET+LENGTH …`.
 */
import type { Extent } from '../../storage/images/image-reader.ts'
import type { JobView } from './views.ts'

export type SkippedPart = { readonly offset: number; readonly length: number }

/**
 * The most damaged parts of a disk that an export lists. There is a limit because a job's result is stored and sent
 * whole. Beyond this number, the last part grows to cover all later parts.
 */
const PARTS_MAX = 1_000

export class SkippedParts {
  #parts: SkippedPart[] = []

  /** Adds a skipped extent. Extents may come in any order. */
  add({ length, start }: Extent): void {
    if (this.#parts.push({ offset: start, length }) > 2 * PARTS_MAX) this.#parts = joined(this.#parts)
  }

  asResult(): JobView['result'] {
    const parts = joined(this.#parts).map(({ length, offset }) => `${offset}+${length}`)
    return parts.length === 0 ? {} : { damaged: parts.join(' ') }
  }
}

export const skippedIn = ({ result }: Pick<JobView, 'result'>): SkippedPart[] =>
  [...(result['damaged'] ?? '').matchAll(/(\d+)\+(\d+)/g)].map(([, offset, length]) => ({
    offset: Number(offset),
    length: Number(length),
  }))

function joined(parts: readonly SkippedPart[]): SkippedPart[] {
  const all: SkippedPart[] = []
  for (const part of parts.toSorted((a, b) => a.offset - b.offset)) {
    const last = all.at(-1)
    if (last === undefined || (part.offset > last.offset + last.length && all.length < PARTS_MAX))
      all.push(part)
    else
      all[all.length - 1] = {
        ...last,
        length: Math.max(last.length, part.offset + part.length - last.offset),
      }
  }
  return all
}
