/** Reads and writes the file in which the swarm distributes a revision: JSON that holds the revision and its signature. */
import { failureOf } from '../../../../protocols/errors.ts'
import { revisionNumber } from '../../../../protocols/fleets.ts'
import { imageId, name } from '../../../../protocols/ids.ts'
import {
  FLEET_IMAGES_MAX,
  IMAGE_BYTES_MAX,
  REVISION_BYTES_MAX,
  SITES_MAX,
  WAVES_MAX,
} from '../../../../protocols/limits.ts'
import { failed, ok, type Outcome } from '../../../../protocols/outcome.ts'
import { dictionary, integer, optional, record, type Shape, text } from '../../../../protocols/shape.ts'
import { signature } from '../../../../protocols/signatures.ts'
import { containerImage } from '../../../../storage/images/container-settings.ts'
import type { Revision } from './revision.ts'

export type RevisionFile = { readonly revision: Revision; readonly signature?: string | undefined }

/** The most columns in a table of sites, and the most keys in a template. */
const KEYS_MAX = 1_024

const anyText = text(REVISION_BYTES_MAX, 0)
const size = integer(0, IMAGE_BYTES_MAX)
const wave = optional(integer(1, WAVES_MAX))

/** The shape of a revision. It accepts any template, because `termsOf` validates the template. */
const shape: Shape<Revision> = record({
  mesh: text(26),
  fleet: name,
  project: name,
  number: revisionNumber,
  template: dictionary((value) => value, KEYS_MAX),
  images: dictionary(
    record({ image: imageId, bytes: size, dataBytes: size, container: optional(containerImage) }),
    FLEET_IMAGES_MAX,
  ),
  sites: dictionary(
    record({ values: dictionary(anyText, KEYS_MAX), wave, sealed: optional(anyText) }),
    SITES_MAX,
    name,
  ),
  pruned: dictionary(record({ wave }), SITES_MAX, name),
  waves: integer(0, WAVES_MAX),
  maxFailed: optional(text(16)),
  restores: optional(revisionNumber),
  madeMs: optional(integer(0, 2 ** 48)),
})

const file = record({ revision: shape, signature: optional(signature) })

export const writeRevision = (revision: Revision, signed?: string): Buffer =>
  Buffer.from(JSON.stringify({ revision, signature: signed }))

export function readRevision(bytes: Uint8Array): Outcome<RevisionFile> {
  try {
    return ok(file(JSON.parse(Buffer.from(bytes).toString()), 'file'))
  } catch (error) {
    return failed(
      error instanceof SyntaxError
        ? { code: 'FRAME_INVALID', at: 'revision', expected: 'JSON' }
        : failureOf(error),
    )
  }
}
