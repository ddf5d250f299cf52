/**
 * Verifies claims that an image is a container image. Hosts mount container images, so only a site's catalog is trusted
 * to mark an image as such. Revisions and queued commands repeat the catalog's mark, but their callers could forge it,
 * so the peer that accepts them asks the catalog again.
 */
import type { ImageId } from '../../../protocols/ids.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { attempt, type Routine } from '../../base/routine.ts'
import { searchImage } from './search.ts'
import type { Context } from './context.ts'

/** An image as a caller describes it. `name` may begin with `SITE/`. */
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
