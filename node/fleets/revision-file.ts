/** A revision as the swarm carries it: a line with its signature, which may be empty, and the JSON that was signed. */
import { failureOf } from '../../protocols/errors.ts'
import { revisionNumber } from '../../protocols/fleets.ts'
import { imageId, name } from '../../protocols/ids.ts'
import {
  FLEET_IMAGES_MAX,
  IMAGE_BYTES_MAX,
  REVISION_BYTES_MAX,
  SITES_MAX,
  WAVES_MAX,
} from '../../protocols/limits.ts'
import { failed, ok, type Outcome } from '../../protocols/outcome.ts'
import { dictionary, integer, optional, record, type Shape, text } from '../../protocols/shape.ts'
import type { Revision } from './revision.ts'

export type RevisionFile = {
  readonly revision: Revision
  readonly signature: string
  readonly signed: Uint8Array
}

/** Columns of a table, and keys of a template. */
const KEYS_MAX = 1_024

const anyText = text(REVISION_BYTES_MAX, 0)
const size = integer(0, IMAGE_BYTES_MAX)
const wave = optional(integer(1, WAVES_MAX))

/** `termsOf` checks the template. */
const shape: Shape<Revision> = record({
  mesh: text(26),
  fleet: name,
  project: name,
  number: revisionNumber,
  template: dictionary((value) => value, KEYS_MAX),
  images: dictionary(record({ image: imageId, bytes: size, dataBytes: size }), FLEET_IMAGES_MAX),
  sites: dictionary(
    record({ values: dictionary(anyText, KEYS_MAX), wave, sealed: optional(anyText) }),
    SITES_MAX,
    name,
  ),
  pruned: dictionary(record({ wave }), SITES_MAX, name),
  waves: integer(0, WAVES_MAX),
  maxFailed: optional(text(16)),
  restores: optional(revisionNumber),
})

export const bytesToSign = (revision: Revision): Uint8Array => Buffer.from(JSON.stringify(revision))

export const writeRevision = (revision: Revision, signature = ''): Buffer =>
  Buffer.concat([Buffer.from(`${signature}\n`), bytesToSign(revision)])

export function readRevision(bytes: Uint8Array): Outcome<RevisionFile> {
  const [decoder, start] = [new TextDecoder(), bytes.indexOf(0x0a) + 1]
  const signed = bytes.subarray(start)
  try {
    const revision = shape(JSON.parse(decoder.decode(signed)), 'revision')
    return ok({ revision, signed, signature: decoder.decode(bytes.subarray(0, start)).trim() })
  } catch (error) {
    return failed(
      error instanceof SyntaxError
        ? { code: 'FRAME_INVALID', at: 'revision', expected: 'JSON' }
        : failureOf(error),
    )
  }
}
