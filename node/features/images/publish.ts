/** `image publish` and `image unpublish` for an image that is given by name; publications.ts does the work. */
import { TRACKERS_MAX } from '../../../protocols/limits.ts'
import { failed, must, ok } from '../../../protocols/outcome.ts'
import { isTracker } from '../../../migration/torrent/metainfo.ts'
import { shownPath } from '../../../storage/pipe-path.ts'
import type { HandlersCb } from '../../toolkit/context.ts'
import { findImage } from './catalog.ts'
import { runOnImage } from './image-jobs.ts'
import { refuse } from '../../toolkit/old/forwarding.ts'

export const IMAGE_PUBLISHING = {
  'image.unpublish'(context, { params, done }) {
    const { image, name } = must(findImage(context, params.name))
    context.publications.unpublish(image, (outcome) => {
      if (outcome.ok && outcome.value === 0)
        return done(failed({ code: 'NOT_FOUND', what: 'publication', name: params.name }))
      done(outcome.ok ? ok({ id: image, name }) : outcome)
    })
  },

  'image.publish'(context, { params, done }) {
    const { jobs, publications } = context
    const { listen, trackers, path } = params
    const address = publications.address(listen)
    if (!('listen' in address)) return done(failed(address))
    const invalid = trackers.find((url) => !isTracker(url))
    if (invalid !== undefined)
      refuse({ code: 'USAGE', why: `${invalid} is not the address of a tracker: use http, https or udp` })
    if (trackers.length > TRACKERS_MAX)
      refuse({ code: 'USAGE', why: `an image has at most ${TRACKERS_MAX} trackers` })
    runOnImage(context, params.name, 'image-publish', done, (manifest, end, job) => {
      const found = findImage(context, params.name)
      const name = `${found.ok ? found.value.name : manifest.image.slice(0, 12)}.raw`
      publications.publish(
        manifest,
        { name, listen, trackers, private: params.private, path },
        (doneBytes, totalBytes) => jobs.progress(job, { phase: 'hashing', doneBytes, totalBytes }),
        (outcome) => {
          if (!outcome.ok) return end(outcome)
          const { infoHash, address: on } = outcome.value
          const magnet = `magnet:?xt=urn:btih:${infoHash}&dn=${name}&x.pe=${on}`
          end(ok({ torrent: shownPath(path), infoHash, address: on, magnet }))
        },
      )
    })
  },
} satisfies HandlersCb
