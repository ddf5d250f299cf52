/**
 * Pulls the images that a new VM needs and that only other sites have, and reports what the download costs. An operator
 * at a terminal is asked first.
 */
import { describeFailure, failureOf, GodwitError } from '../../protocols/errors.ts'
import { agreed, asksOperator } from './input/confirmation.ts'
import { humanBytes } from './output/human.ts'
import { follow, summary } from './waits/job.ts'
import type { Session } from './session.ts'
import { onceStored } from './waits/volume.ts'

type Spec = { readonly disks?: readonly { readonly image?: string }[] }

/** The timeouts for planning and for running a download, enough for a terabyte on a distant peer. */
const PLAN_MS = 60_000
const PULL_MS = 24 * 3_600_000

/**
 * Calls `create`. For each missing image, pulls the image and retries with its local name. Returns an exit status if
 * the operator declines the download.
 */
export async function withImages<T extends object>(
  session: Session,
  spec: object,
  create: (spec: object) => Promise<T>,
): Promise<T | number> {
  const pulled = new Set<string>()
  for (let wanted: Spec = spec; ;) {
    try {
      return await onceStored(session, () => create(wanted))
    } catch (error) {
      const failure = failureOf(error)
      if (failure.code !== 'NOT_FOUND' || failure.what !== 'image' || pulled.has(failure.name)) throw error
      const typed = failure.name
      pulled.add(typed)
      const exit = await pull(session, typed, error)
      if (exit !== 0) return exit
      // An image that is pulled as SITE/NAME is called NAME at this site.
      const name = typed.slice(typed.indexOf('/') + 1)
      const disks = wanted.disks?.map((disk) => (disk.image === typed ? { ...disk, image: name } : disk))
      wanted = { ...wanted, ...(disks !== undefined && { disks }) }
    }
  }
}

/**
 * Pulls an image from another site, and returns the exit status.
 * @throws `notFound` if no other site has the image.
 */
async function pull(session: Session, name: string, notFound: unknown): Promise<number> {
  const plan = await session.get('image.plan', { name }, PLAN_MS).catch((error: unknown) => {
    const failure = failureOf(error)
    const isSilent = failure.code === 'PEER_UNREACHABLE'
    if (isSilent) session.note(`${describeFailure(failure)}; image ${name} may be there`)
    throw isSilent || failure.code === 'NOT_FOUND' ? notFound : error
  })
  const cost = `image ${name} is at site ${plan.site}: downloading it sends ${humanBytes(plan.wireBytes)}`
  if (plan.nowhere > 0) throw new GodwitError({ code: 'CHUNK_MISSING', image: name, chunks: plan.nowhere })
  if (session.has('dryRun') || !asksOperator(session)) session.note(cost)
  if (session.has('dryRun')) throw notFound
  if (!(await agreed(session, `${cost}. Download it?`))) return 1
  const { job } = await session.get('image.pull', { name })
  const end = await follow(session, job, {
    timeoutMs: session.timeoutOr(PULL_MS),
    begun: { kind: 'image-pull' },
  })
  if ('exit' in end) return end.exit
  session.note(summary(end.job).trimEnd())
  return 0
}
