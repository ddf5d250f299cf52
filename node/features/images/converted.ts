/**
 * Hosts mount the image of a container, so only a catalog may say that an image is one. Revisions and queued commands repeat what a
 * catalog has said, but their callers write them: the peer that accepts one asks again.
 */
import type { ImageId } from '../../../protocols/ids.ts'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import { inOrder } from '../../base/tasks.ts'
import type { Context } from '../../toolkit/context.ts'
import { searchImageCb } from './search.ts'
import { waitingFor } from '../../toolkit/old/bridge.ts'

/** `name` may begin with `SITE/`. */
type Claim = { readonly name: string; readonly image: ImageId; readonly container?: object | undefined }

export function checkConvertedCb(context: Context, claims: readonly Claim[], done: Done<unknown>): void {
  const check = ({ image, name }: Claim, next: Done<void>): void =>
    searchImageCb(context, name.slice(0, name.indexOf('/') + 1) + image, (found) => {
      if (found.ok && found.value.image === image && found.value.container !== undefined)
        return next(ok(undefined))
      next(
        failed({
          code: 'USAGE',
          why: `no site that answers has ${name} as the image of a container`,
          next: 'godwit image list',
        }),
      )
    })
  inOrder(
    claims.filter(({ container }) => container !== undefined),
    check,
    done,
  )
}

export const checkConverted = waitingFor(checkConvertedCb)
