/**
 * `image pull`: downloads an image from any site's catalog to this peer, and names it in this site's catalog, so that
 * VMs can use it.
 *
 *   searching (at most 2 s) ─▶ job: pulling ─▶ naming ─▶ done
 *
 * Downloaded chunks stay when the job fails or is cancelled, so that the same command resumes, unless there is no room.
 * This peer resumes the job after a restart.
 */
import type { Candidate } from '../../../migration/availability/survey.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { RUNTIMES } from '../../../protocols/features.ts'
import { newUlid, type PeerId } from '../../../protocols/ids.ts'
import { type Done, failed, must, ok } from '../../../protocols/outcome.ts'
import { dataBytesOf } from '../../../storage/images/manifest.ts'
import type { Report } from '../../../migration/swarm/progress.ts'
import { siteNamed } from '../../state/mesh.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import type { Jobs } from '../../toolkit/jobs/jobs.ts'
import { checkName } from './names.ts'
import { isFull } from './store/quota.ts'
import { type FoundImage, searchImageCb } from './search.ts'
import { connectedOf, findAwakePeer } from '../../toolkit/lookup.ts'
import { isOlder } from './store/versions.ts'

export const IMAGE_PULL = {
  'image.pull'(context, { params, done }) {
    const { name, from, as, bwlimit } = params
    const sources = sourcesOf(context, from)
    searchImageCb(context, name, (outcome) => {
      if (!outcome.ok) return done(outcome)
      const found = outcome.value
      const off = found.container && context.agreement.site.lacks(RUNTIMES)
      if (off !== undefined) return done(failed(off))
      const newName = as === '' ? found.name : as
      const start = (): void => {
        const job = newUlid(context.ports.clock.wallMs(), context.ports.dice)
        const { container, image, site } = found
        const order = {
          image,
          site,
          newName,
          sources,
          bytesPerSecond: bwlimit,
          ...(container && { container }),
        }
        runPull(context, job, order)
        context.jobs.accept(job, order, () => done(ok({ job })))
      }
      // It has no name, or has it already.
      const known = context.agreement.site.state.images[newName]?.image === found.image
      if (newName === '' || known || (isOlder(newName) && found.site === context.config.identity.siteName))
        return start()
      checkName(context, newName, false, (checked) => (checked.ok ? start() : done(checked)))
    })
  },
} satisfies HandlersCb

/** The peers given by --from. @throws GodwitError NOT_FOUND or AMBIGUOUS */
export const sourcesOf = (context: Context, from: readonly string[]): PeerId[] =>
  from.map((typed) => must(findAwakePeer(context, typed, 'the download')).id)

/** The other peers of the mesh among these, as sources of an image. */
export function asCandidates({ agreement, config }: Context, ids: Iterable<PeerId>): Candidate[] {
  const { peers, sites } = agreement.mesh.state
  return [...ids].flatMap((peer) => {
    const site = peers[peer]?.site
    if (site === undefined || peer === config.identity.peer) return []
    return [{ peer, site: sites[site]?.name ?? site, isSameSite: site === config.identity.site }]
  })
}

/** What the record of its job keeps of a pull. */
export type PullOrder = Pick<FoundImage, 'container' | 'image' | 'site'> & {
  readonly newName: string
  readonly sources: readonly PeerId[]
  readonly bytesPerSecond: number | undefined
}

export function runPull(
  context: Context,
  job: string,
  { bytesPerSecond, container, image, newName, site, sources }: PullOrder,
): void {
  const { agreement, download, jobs } = context
  const use = context.retention.use(image)
  let stopped: Failure | undefined
  const space = context.retention.quota.watch(`image ${newName || image.slice(0, 12)}`, (failure) => {
    stopped = failure
    transfer.cancel()
  })
  const end: Jobs['end'] = (...terms) => {
    use.release()
    space.release()
    const [, failure] = terms
    if (failure !== undefined && isFull(failure))
      context.retention.garbage.freeSpace(() => jobs.end(...terms))
    else jobs.end(...terms)
  }
  const transfer = download(
    image,
    {
      sources: sources.length > 0 ? sources : holdersOf(context, site),
      exclusive: sources.length > 0,
      bytesPerSecond,
      onWait: jobs.onWait(job),
    },
    {
      onProgress: ({ doneBytes, totalBytes, ...progress }) => {
        space.check()
        jobs.progress(job, { phase: 'pulling', ...figures(doneBytes, totalBytes, progress) })
      },
      done: (outcome) => {
        if (!outcome.ok) return end(job, stopped ?? outcome.failure)
        const { manifest, report } = outcome.value
        const { logicalBytes } = report
        jobs.progress(job, { phase: 'naming', step: null, ...figures(logicalBytes, logicalBytes, report) })
        const named: Done<unknown> = (last) =>
          end(job, last.ok ? undefined : last.failure, {
            result: { image, ...(newName !== '' && { name: newName }) },
          })
        const known = agreement.site.state.images[newName]
        // An older peer names the image of a container as a disk.
        const isNamed = known?.image === image && (container === undefined || known.container !== undefined)
        if (newName === '' || isOlder(newName) || isNamed) return named(ok(undefined))
        const dataBytes = dataBytesOf(manifest)
        agreement.proposeSite(
          {
            kind: 'image-name',
            name: newName,
            image,
            bytes: manifest.bytes,
            dataBytes,
            ...(container && { container }),
          },
          named,
        )
      },
    },
  )
  jobs.begin(job, 'image-pull', newName || image.slice(0, 12), () => transfer.cancel())
}

/** Connected peers of the site whose catalog has the image. They probably hold it, so they are asked first. */
export const holdersOf = (context: Context, site: string): PeerId[] =>
  connectedOf(context, siteNamed(context.agreement.mesh.state, site)?.id ?? '')

type Traffic = Pick<Report, 'dedupBytes' | 'compressedBytes' | 'wireBytes' | 'sources'>

function figures(doneBytes: number, totalBytes: number, traffic: Traffic): object {
  const { dedupBytes, compressedBytes, wireBytes, sources } = traffic
  return { doneBytes, totalBytes, logicalBytes: totalBytes, dedupBytes, compressedBytes, wireBytes, sources }
}
