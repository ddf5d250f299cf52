/**
 * Commands for the names of a site's images. A name has these states:
 *
 *   free ──image-name──▶ stands for an image ──image-name, replaces──▶ stands for another; the one before is an older version
 *                                 └──image-rename──▶ free, or another name with the same versions, or without one of them
 */
import { IMAGE_VERSIONS } from '../../../protocols/features.ts'
import { imageId } from '../../../protocols/ids.ts'
import { IMAGE_VERSIONS_MAX } from '../../../protocols/limits.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { boolean, optional, since } from '../../../protocols/shape.ts'
import { siteRow } from '../commands.ts'
import { OPERATOR } from '../access/proposers.ts'
import { imageName, imageVersion } from '../site.ts'

export const IMAGES = {
  'image-name': siteRow({
    name: imageName,
    ...imageVersion,
    /** Whether the name may be given to another image. Its previous image then becomes an older version. */
    replaces: since(IMAGE_VERSIONS, optional(boolean)),
  })({
    by: OPERATOR,
    uncommitted: 'applied',
    apply({ images }, { replaces = false, ...named }) {
      const known = images[named.name]
      if (known === undefined || known.image === named.image) {
        images[named.name] = { ...known, ...named }
        return ok(undefined)
      }
      if (!replaces) return failed({ code: 'NAME_TAKEN', what: 'image', name: named.name })
      const { name: __, older = [], ...before } = known
      const others = older.filter(({ image }) => image !== named.image)
      images[named.name] = { ...named, older: [before, ...others].slice(0, IMAGE_VERSIONS_MAX) }
      return ok(undefined)
    },
  }),

  /**
   * Renames an image to `becomes`. Without a new name, it removes the name with all its versions, or only the older
   * version `image`. VMs keep the images that they were created from.
   */
  'image-rename': siteRow({ name: imageName, becomes: optional(imageName), image: optional(imageId) })({
    level: IMAGE_VERSIONS,
    by: OPERATOR,
    uncommitted: 'dropped',
    apply({ images }, { name, becomes, image }) {
      const known = images[name]
      // An unknown name is no error, because the command may be a repetition.
      if (known === undefined) return ok(undefined)
      if (image !== undefined) {
        const { older = [], ...newest } = known
        const rest = older.filter((each) => each.image !== image)
        images[name] = { ...newest, ...(rest.length > 0 && { older: rest }) }
        return ok(undefined)
      }
      if (becomes !== undefined) {
        if (images[becomes] !== undefined) return failed({ code: 'NAME_TAKEN', what: 'image', name: becomes })
        images[becomes] = { ...known, name: becomes }
      }
      delete images[name]
      return ok(undefined)
    },
  }),
}
