/** The images in a set-up. Their data is in backups of their own (node/features/backups/site-images.ts). */
import { list, record } from '../../../../protocols/shape.ts'
import type { Routine } from '../../../base/routine.ts'
import { shaped } from '../../../rpc/operations/points.ts'
import { imageName, imageVersion, type SiteImage } from '../../../state/site.ts'
import { restoreImage, siteImages } from '../../backups/site-images.ts'
import { isWholeImage } from '../../images/store/stored-chunks.ts'
import type { Context } from '../context.ts'
import { byHand, kept, part, toRestore, untilRestored } from '../part.ts'

const IMAGES_MAX = 65_536

export const IMAGES = part({
  phase: 'before',
  shape: shaped(list(record({ name: imageName, ...imageVersion }), IMAGES_MAX)),
  capture: ({ agreement }) => siteImages(agreement.site.state),
  *steps(context, saved, { backups, path }) {
    const present = new Set<SiteImage>()
    for (const image of saved) if (yield* isPresent(context, image)) present.add(image)
    return saved.map((image) => {
      const { cloud, name } = image
      if (present.has(image)) return kept('image', name)
      const backup = backups.findLast(
        ({ point, volume }) => volume?.isImage && point.disks[0]?.image === image.image,
      )
      const source = cloud === undefined ? `import ${name} FILE` : `pull ${cloud.name} --as ${name}`
      if (backup === undefined) return byHand('image', name, `only new VMs need it: godwit image ${source}`)
      return toRestore('image', name, '', function* () {
        yield* untilRestored(context, (yield* restoreImage(context, path, backup, image)).job)
      })
    })
  },
})

/** Whether the site has the name. After the removal of a host the name may have outlived its data, unless this host has that. */
function* isPresent(
  { agreement: { mesh, site }, config, ports }: Context,
  { image, name }: SiteImage,
): Routine<boolean> {
  if (!Object.hasOwn(site.state.images, name)) return false
  const hasLostHost = Object.values(mesh.state.removed ?? {}).some(
    (host) => host.site === config.identity.site,
  )
  if (site.state.images[name]?.image !== image || !hasLostHost) return true
  // An interrupted restore or download leaves the image's manifest without its chunks.
  return yield* isWholeImage(ports, image)
}
