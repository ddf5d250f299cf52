/** Handles `image publish` and `image unpublish` for an image that is given by name. publications.ts does the work. */
import { isTracker } from '../../../migration/torrent/metainfo.ts'
import { TRACKERS_MAX } from '../../../protocols/limits.ts'
import { must, refuse } from '../../../protocols/outcome.ts'
import { shownPath } from '../../../storage/pipe-path.ts'
import { findImage } from './catalog.ts'
import { progressOf } from './export-image.ts'
import { runOnImage } from './image-jobs.ts'
import type { Handlers } from './context.ts'

export const IMAGE_PUBLISHING = {
  *'image.unpublish'(context, { params }) {
    const { image, name } = must(findImage(context, params.name))
    const count = yield* context.publications.unpublish(image)
    if (count === 0) refuse({ code: 'NOT_FOUND', what: 'publication', name: params.name })
    return { id: image, name }
  },

  *'image.publish'(context, { params }) {
    const { publications } = context
    const { listen, trackers, path } = params
    const address = publications.address(listen)
    if (!('listen' in address)) refuse(address)
    const invalid = trackers.find((url) => !isTracker(url))
    if (invalid !== undefined)
      refuse({ code: 'USAGE', why: `${invalid} is not the address of a tracker: use http, https or udp` })
    if (trackers.length > TRACKERS_MAX)
      refuse({ code: 'USAGE', why: `an image has at most ${TRACKERS_MAX} trackers` })
    return yield* runOnImage(context, params.name, 'image-publish', function* (job, manifest) {
      const found = findImage(context, params.name)
      const name = `${found.ok ? found.value.name : manifest.image.slice(0, 12)}.raw`
      const terms = { name, listen, trackers, private: params.private, path }
      const { infoHash, address: on } = yield* publications.publish(
        manifest,
        terms,
        progressOf(job, 'hashing'),
        job.signal,
      )
      const magnet = `magnet:?xt=urn:btih:${infoHash}&dn=${name}&x.pe=${on}`
      return { torrent: shownPath(path), infoHash, address: on, magnet }
    })
  },
} satisfies Handlers
