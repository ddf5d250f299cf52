/**
 * `image pull`: downloads an image from any site's catalog to this peer, and names it in this site's catalog, so that
 * VMs can use it.
 *
 *   searching (at most 2 s) ─▶ job: pulling ─▶ naming ─▶ done
 *
 * Downloaded chunks stay when the job fails or is cancelled, so that the same command resumes, unless the job ran out
 * of space. This peer resumes the job after a restart.
 */
import type { Candidate } from '../../../migration/availability/survey.ts'
import type { Result } from '../../../migration/swarm/download-requests.ts'
import type { Progress, Report } from '../../../migration/swarm/progress.ts'
import type { Failure } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { must, refuse, refuseIf } from '../../../protocols/outcome.ts'
import { dataBytesOf } from '../../../storage/images/manifest.ts'
import { attempt, cancellable, type Routine, suspend } from '../../base/routine.ts'
import { siteNamed } from '../../state/mesh.ts'
import type { Interrupted } from '../../toolkit/jobs/jobs.ts'
import { endInterrupted, type Job, type JobResult, resumeJob, startJob } from '../../toolkit/jobs/runner.ts'
import { proposeSite } from '../../toolkit/logs.ts'
import { connectedOf, findAwakePeer } from '../../toolkit/lookup.ts'
import { readsAll } from '../../toolkit/relations.ts'
import { checkName } from './names.ts'
import { type FoundImage, searchImage } from './search.ts'
import { isFull } from './store/quota.ts'
import { isOlder } from './store/versions.ts'
import type { Context, Handlers } from './context.ts'

export const IMAGE_PULL = {
  *'image.pull'(context, { params }) {
    const sources = sourcesOf(context, params.from)
    const found = yield* searchImage(context, params.name)
    const { cloud, container, image, project, site } = found
    const newName = nameOfPulled(context, found, params.as)
    const order = {
      image,
      site,
      newName,
      sources,
      bytesPerSecond: params.bwlimit,
      ...(container && { container }),
      ...(cloud && { cloud }),
      ...(project && { project }),
    }
    return yield* startJob(context, termsOf(order), (job) => pull(context, job, order))
  },
} satisfies Handlers

/** Returns the name that a pulled image gets at this site, or refuses the pull if the site cannot name it so. */
export function nameOfPulled(context: Context, { image, name, site }: FoundImage, as: string): string {
  const { agreement, config } = context
  const newName = as || name
  const isNamed =
    agreement.site.state.images[newName]?.image === image ||
    (isOlder(newName) && site === config.identity.siteName)
  if (newName !== '' && !isNamed) checkName(context, newName, false)
  return newName
}

/**
 * Resolves the peers given by --from.
 * @throws GodwitError NOT_FOUND or AMBIGUOUS
 */
export const sourcesOf = (context: Context, from: readonly string[]): PeerId[] =>
  from.map((typed) => findAwakePeer(context, typed, 'the download').id)

/** Describes the given peers as sources of an image. This peer and peers that are not in the mesh are left out. */
export function asCandidates(context: Context, ids: Iterable<PeerId>): Candidate[] {
  const { agreement, config } = context
  const { peers, sites } = agreement.mesh.state
  return [...ids].flatMap((peer) => {
    const site = peers[peer]?.site
    if (site === undefined || peer === config.identity.peer) return []
    return [
      {
        peer,
        site: sites[site]?.name ?? site,
        isSameSite: site === config.identity.site,
        ...(!readsAll(context, peer) && { isStranger: true as const }),
      },
    ]
  })
}

/** The parameters of a pull, which are stored in its job's record. */
type PullOrder = Pick<FoundImage, 'cloud' | 'container' | 'image' | 'project' | 'site'> & {
  readonly newName: string
  readonly sources: readonly PeerId[]
  readonly bytesPerSecond: number | undefined
}

/** Continues a pull that a restart has interrupted. */
export function resumePull(context: Context, interrupted: Interrupted): void {
  const order = interrupted.order as PullOrder | undefined
  if (order === undefined || interrupted.phase === 'cancelling') endInterrupted(context, interrupted)
  else resumeJob(context, interrupted.view.id, termsOf(order), (job) => pull(context, job, order))
}

const subjectOf = ({ image, newName }: PullOrder): string => newName || image.slice(0, 12)

const termsOf = (order: PullOrder) => ({ kind: 'image-pull', subject: subjectOf(order), order }) as const

function* pull(context: Context, job: Job, order: PullOrder): Routine<JobResult> {
  const { retention } = context
  const use = retention.use(order.image)
  job.atEnd(() => use.release())
  const outcome = yield* attempt(downloadAndName(context, job, order))
  if (!outcome.ok && isFull(outcome.failure)) {
    use.release()
    yield* suspend((resume) => retention.garbage.freeSpace(resume))
  }
  return must(outcome)
}

function* downloadAndName(context: Context, job: Job, order: PullOrder): Routine<JobResult> {
  const { container, image, newName: name } = order
  const { manifest, report } = yield* downloadWithinQuota(context, job, order)
  job.progress({ phase: 'naming', step: null, ...figures(report.logicalBytes, report.logicalBytes, report) })
  const result = { image, ...(name !== '' && { name }) }
  const known = context.agreement.site.state.images[name]
  // An older release may have named a container image as a plain disk, so such a catalog entry is proposed again.
  const isNamed = known?.image === image && (container === undefined || known.container !== undefined)
  if (name === '' || isOlder(name) || isNamed) return result
  const entry = {
    name,
    image,
    bytes: manifest.bytes,
    dataBytes: dataBytesOf(manifest),
    ...(order.project !== undefined && { project: order.project }),
    ...(order.cloud && { cloud: order.cloud }),
  }
  const named = yield* attempt(
    proposeSite(context, { kind: 'image-name', ...entry, ...(container && { container }) }),
  )
  if (named.ok) return result
  // The failed job still shows which image it has downloaded.
  job.progress({ result })
  refuse(named.failure)
}

function* downloadWithinQuota(context: Context, job: Job, order: PullOrder): Routine<Result> {
  const { bytesPerSecond, image, site } = order
  const exclusive = order.sources.length > 0
  const sources = exclusive ? order.sources : holdersOf(context, site)
  const terms = { sources, exclusive, bytesPerSecond, onWait: job.onWait }
  const full = new AbortController()
  const space = context.retention.quota.watch(`image ${subjectOf(order)}`, (failure) => full.abort(failure))
  job.atEnd(() => space.release())
  const onProgress = (progress: Progress): void => {
    space.check()
    job.progress({ phase: 'pulling', ...figures(progress.doneBytes, progress.totalBytes, progress) })
  }
  const signal = AbortSignal.any([job.signal, full.signal])
  const outcome = yield* attempt(
    cancellable<Result>(signal, (done) => context.download(image, terms, { onProgress, done })),
  )
  if (!outcome.ok) refuseIf(full.signal.reason as Failure | undefined)
  return must(outcome)
}

/**
 * Returns the connected peers of the site whose catalog lists the image. They probably hold the image, so they are
 * asked first.
 */
export const holdersOf = (context: Context, site: string): PeerId[] =>
  connectedOf(context, siteNamed(context.agreement.mesh.state, site)?.id ?? '')

type Traffic = Pick<Report, 'dedupBytes' | 'compressedBytes' | 'wireBytes' | 'sources'>

function figures(doneBytes: number, totalBytes: number, traffic: Traffic): object {
  const { dedupBytes, compressedBytes, wireBytes, sources } = traffic
  return { doneBytes, totalBytes, logicalBytes: totalBytes, dedupBytes, compressedBytes, wireBytes, sources }
}
