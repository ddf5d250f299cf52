/**
 * Hosts mount the image of a container, so only a catalog may say that an image is one. Revisions and queued commands repeat what a
 * catalog has said, but their callers write them: the peer that accepts one asks again.
 */
import type { ImageId } from '../../../protocols/ids.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { attempt, type Routine } from '../../base/routine.ts'
import { searchImage } from './search.ts'
import type { Context } from './context.ts'

/** `name` may begin with `SITE/`. */
type Claim = { readonly name: string; readonly image: ImageId; readonly container?: object | undefined }

export function* checkConverted(context: Context, claims: readonly Claim[]): Routine {
  for (const { container, image, name } of claims) {
    if (container === undefined) continue
    const found = yield* attempt(searchImage(context, name.slice(0, name.indexOf('/') + 1) + image))
    if (found.ok && found.value.image === image && found.value.container !== undefined) continue
    const why = `no site that answers has ${name} as the image of a container`
    refuse({ code: 'USAGE', why, next: 'godwit image list' })
  }
}
