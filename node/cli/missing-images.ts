/**
 * Pulls the images that a new VM needs and that only other sites have, and reports what the download costs. An operator
 * at a terminal is asked first. The image of a new container may also come from its registry.
 */
import { humanBytes } from '../../protocols/wording/amounts.ts'
import { describeFailure, failureOf, GodwitError } from '../../protocols/errors.ts'
import { agreed, asksOperator } from './input/confirmation.ts'
import { follow } from './waits/job.ts'
import type { Answer } from '../rpc/operations.ts'
import type { Session } from './session.ts'
import { onceStored } from './waits/volume.ts'
import { CONTAINER } from '../vm/runtimes.ts'
import { typedIsos } from './iso-files.ts'
import { summary } from './output/job-summary.ts'

/** An image that was downloaded, or that a dry run takes as downloaded. */
type Obtained = { readonly name: string; readonly bytes: number }
type Announced = (wireBytes: number) => void
type Spec = {
  readonly arch?: string
  readonly runtime?: string
  readonly disks?: readonly { readonly image?: string }[]
}

/** The timeouts for planning and for running a download, enough for a terabyte on a distant peer. */
const PLAN_MS = 60_000
const PULL_MS = 24 * 3_600_000

/**
 * Calls `create`. For each missing image, pulls the image and retries with its local name. Returns an exit status if
 * the operator declines the download. A dry run pulls nothing, and passes the missing images as `awaited`.
 *
 * @param announced Is called with the bytes that a pull would send, before the operator is asked.
 */
export async function withImages<T extends object>(
  session: Session,
  spec: object,
  create: (spec: object, awaited?: readonly Obtained[]) => Promise<T>,
  announced: Announced = () => {},
): Promise<T | number> {
  const pulled = new Set<string>()
  let awaited: Obtained[] | undefined
  for (let wanted: Spec = spec; ;) {
    try {
      return await onceStored(session, () => create(wanted, awaited))
    } catch (error) {
      const failure = failureOf(error)
      if (failure.code !== 'NOT_FOUND' || failure.what !== 'image' || pulled.has(failure.name)) throw error
      const typed = failure.name
      pulled.add(typed)
      const reference = wanted.runtime === CONTAINER ? session.text('image') : undefined
      const image = await obtain(session, typed, reference, announced)
      if (image === undefined) throw error
      if (typeof image === 'number') return image
      if (session.has('dryRun')) awaited = [...(awaited ?? []), image]
      // A new container takes its architecture from its image, for which a dry run assumes that of the peer.
      if (session.has('dryRun') && wanted.runtime === CONTAINER)
        wanted = { arch: await (await import('./catalog/download.ts')).archOf(session), ...wanted }
      const { name } = image
      const disks = wanted.disks?.map((disk) => (disk.image === typed ? { ...disk, image: name } : disk))
      wanted = { ...wanted, ...(disks !== undefined && { disks }) }
    }
  }
}

/**
 * Downloads an image from another site, or else from the registry that `reference` names.
 * @returns The image, an exit status if the download was not completed, or undefined if the image has no source.
 */
async function obtain(
  session: Session,
  name: string,
  reference: string | undefined,
  announced: Announced,
): Promise<Obtained | number | undefined> {
  const iso = session.has('dryRun') && typedIsos(session).find((each) => each.name === name)
  if (iso) return { name, bytes: iso.bytes }
  const plan = await session.get('image.plan', { name }, PLAN_MS).catch((error: unknown) => {
    const failure = failureOf(error)
    if (failure.code === 'NOT_FOUND') return 'absent' as const
    if (failure.code !== 'PEER_UNREACHABLE') throw error
    session.note(`${describeFailure(failure)}; image ${name} may be there`)
    return 'unknown' as const
  })
  // An image that is pulled as SITE/NAME is called NAME at this site.
  if (typeof plan === 'object')
    return (
      (await pull(session, name, plan, announced)) || {
        name: name.slice(name.indexOf('/') + 1),
        bytes: plan.bytes,
      }
    )
  if (reference === undefined) return undefined
  const { importFromRegistry } = await import('./registry-images.ts')
  return importFromRegistry(session, { name, reference, mayBeInMesh: plan === 'unknown' })
}

/** Pulls an image from another site, and returns the exit status. */
async function pull(
  session: Session,
  name: string,
  plan: Answer<'image.plan'>,
  announced: Announced,
): Promise<number> {
  const cost = `image ${name} is at site ${plan.site}: downloading it sends ${humanBytes(plan.wireBytes)}`
  if (plan.nowhere > 0) throw new GodwitError({ code: 'CHUNK_MISSING', image: name, chunks: plan.nowhere })
  if (session.has('dryRun') || !asksOperator(session)) session.note(cost)
  announced(plan.wireBytes)
  if (session.has('dryRun')) return 0
  if (!(await agreed(session, `${cost}. Download it?`))) return 1
  const { job } = await session.get('image.pull', { name })
  const end = await follow(session, job, {
    timeoutMs: session.timeoutOr(PULL_MS),
    begun: { kind: 'image-pull' },
  })
  if ('exit' in end) return end.exit
  session.note(summary(end.job, session.output.isBrief).trimEnd())
  return 0
}
