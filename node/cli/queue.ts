/**
 * `--queue`: leaves a command in the mesh's log if the site of its VM is cut off. The CLI seals and signs the command
 * for that site.
 */
import { must } from '../../protocols/outcome.ts'
import { parseDuration } from '../base/duration.ts'
import { msOfUlid } from '../base/ulid.ts'
import type { Answer, Params } from '../rpc/operations.ts'
import type { NewSpec } from '../vm/spec/spec.ts'
import type { OptionRow } from './command.ts'
import { usage } from './failures.ts'
import type { Session } from './session.ts'
import { exactKindOf } from '../rpc/exact-names.ts'
import { checkExact } from './exact-names.ts'

export const QUEUE_FLAGS: readonly OptionRow[] = [
  {
    flags: '--queue',
    summary: 'if its site is cut off, carry it out when the site returns, unless the VM has changed',
  },
  { flags: '--expires <duration>', summary: 'with --queue, give it up after this time instead of 7d' },
]

type Waiting = NonNullable<Answer<'queue.look'>['waiting']> & { readonly expiresMs: number }

/**
 * The timeout of `queue.look`. It allows for two unresponsive peers of the site, and then the search for a copy of the
 * site's log.
 */
const LOOK_MS = 30_000

/**
 * Returns the data for queueing a command, or undefined if the command should run at once, as without --queue. `images`
 * are the images of a VM that is to be created.
 */
export async function queueFor(
  session: Session,
  name: string | undefined,
  images?: readonly string[],
): Promise<Waiting | undefined> {
  const expires = session.text('expires')
  if (!session.has('queue')) return expires === undefined ? undefined : usage('--expires needs --queue')
  const forMs =
    parseDuration(expires ?? '7d') || usage(`--expires ${expires}: write a duration: 30m, 12h, 7d`)
  if (session.has('force') || session.has('now')) usage('--force and --now cannot be queued')
  if (name === undefined) return undefined
  const { value } = await session.ask('queue.look', { name, images }, session.timeoutOr(LOOK_MS))
  // The expiry counts from the time in the queued command's id, because that is the time by most peers' clocks, which
  // also judge the expiry.
  return value.waiting && { ...value.waiting, expiresMs: msOfUlid(value.waiting.id) + forMs }
}

/** Signs and queues a command, and prints its job. */
export async function enqueue(
  session: Session,
  { detail, expiresMs, id, jobs, mesh, seen, site, vm }: Waiting,
  method: string,
  params: object,
  more: Partial<Pick<Params<'queue.add'>, 'images' | 'project' | 'sealed'>> = {},
): Promise<number> {
  // The queued command has the VM's site and name, so the peer cannot tell what was typed.
  const typed = session.words['vm']
  if (typed !== undefined && exactKindOf(method, { ...params, name: typed }) !== undefined)
    await checkExact(session, 'vm', typed, { id: detail?.vm.id ?? '', name: vm, site })
  const project = (detail === undefined ? jobs.at(-1)?.result['project'] : detail.spec.project) ?? 'default'
  const order = {
    mesh,
    id,
    site,
    vm,
    seen,
    method,
    params: { ...params, name: undefined },
    expiresMs,
    project,
    ...more,
  }
  const { signed } = await import('./credentials/signing-key.ts')
  const dryRun = session.has('dryRun')
  const signature = dryRun ? undefined : await signed(session, 'queued', order)
  const answered = await session.ask('queue.add', { ...order, signature, dryRun })
  const until = `queued for ${site} until ${new Date(expiresMs).toISOString()}`
  session.noteLast(
    dryRun ? `it would be ${until}` : `not carried out yet: ${until}; see \`godwit job show ${id}\``,
  )
  await session.show('job', { ...answered, isQueued: true })
  return 0
}

/**
 * Returns the VM as it was last seen, for flags that change a part of a list, such as one disk. Throws if a queued
 * command changes the spec first.
 */
export const lastSeen = ({ detail, jobs, vm }: Waiting): Answer<'vm.show'> =>
  detail !== undefined && !jobs.some(({ phase }) => phase.startsWith('vm set'))
    ? detail
    : usage(
        `these flags build on the spec of ${vm}, which a queued command changes first`,
        'godwit job cancel JOB, then one command with all changes',
      )

/** Queues `vm set`. The changes are validated first, so that a mistake is found before the site returns. */
export async function enqueueChanges(
  session: Session,
  waiting: Waiting,
  params: { readonly changes: Record<string, unknown> },
): Promise<number> {
  const { changeSpec } = await import('../vm/spec/changed-spec.ts')
  if (waiting.detail !== undefined) must(changeSpec(waiting.detail.spec, params.changes))
  return enqueue(session, waiting, 'vm.set', params)
}

/** Queues `vm create` if its site is cut off. Returns the exit status, or undefined if the command was not queued. */
export async function enqueueCreation(
  session: Session,
  spec: Partial<NewSpec>,
  terms: object,
): Promise<number | undefined> {
  const host = session.has('queue') ? session.text('host') : undefined
  const site = session.text('site') ?? (host && (await session.get('peer.show', { name: host })).site)
  const names = [...new Set(spec.disks?.flatMap(({ image }) => image ?? []))]
  const waiting = await queueFor(
    session,
    site === undefined || site === 'auto' ? undefined : `${site}/${spec.name}`,
    names,
  )
  if (waiting === undefined) return undefined
  const { images } = waiting
  const { cloudInit, project = 'default' } = spec
  const unknown = names.filter((name) => !images.some((image) => image.name === name))
  session.warn(unknown.map((name) => `image ${name} was not found: the command fails unless ${site} has it`))
  const params = {
    ...terms,
    dryRun: undefined,
    spec: { ...spec, cloudInit: cloudInit && { ...cloudInit, userData: '' } },
  }
  const { sealFor } = await import('./credentials/secrets.ts')
  const sealed =
    cloudInit &&
    (await sealFor(
      await session.get('peer.list', { fresh: false }),
      { site: waiting.site, project },
      new Map([['user-data', cloudInit.userData]]),
      session.io.newKey,
    ))
  return enqueue(session, waiting, 'vm.create', params, { images, project, sealed })
}

/**
 * Shows the last known state of a VM after `vm show` has failed, if commands are queued for the VM.
 * @returns Whether the VM was shown.
 */
export async function showWaiting(session: Session, name: string): Promise<boolean> {
  const answered = await session.ask('queue.look', { name, ifQueued: true }).catch(() => undefined)
  if (answered?.value.waiting === undefined) return false
  const { detail, jobs, site } = answered.value.waiting
  if (detail === undefined) {
    for (const { id, phase, state } of jobs) session.note(`${state}: ${phase}, job ${id}`)
    return false
  }
  const warnings = [`site ${site} does not answer: this is the VM as it was last seen`]
  await session.show('vm-detail', { ...answered, value: { ...detail, queued: jobs }, warnings })
  return true
}
