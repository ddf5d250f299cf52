/**
 * Handles the content of a queued command. One site validates it and commits it to the mesh's log, and the target site
 * reads it and carries it out.
 */
import type { z } from 'zod'
import { parseJson } from '../../../protocols/ask/answers.ts'
import { QUEUED_LENGTH_MAX, QUEUED_MS_MAX, REQUEST_KEYS_MAX } from '../../../protocols/limits.ts'
import { refuse, refuseIf } from '../../../protocols/outcome.ts'
import { attempt, type Routine, waitFor } from '../../base/routine.ts'
import { msOfUlid, timeOfUlid } from '../../base/ulid.ts'
import type { Opened } from '../../reconcile/host-secrets.ts'
import { OPERATIONS, type Params } from '../../rpc/operations.ts'
import { QUEUE_OPERATIONS } from '../../rpc/operations/queue.ts'
import { VMS } from '../../rpc/operations/vms.ts'
import { DEFAULT_PROJECT, projectOf } from '../../state/access/projects.ts'
import { isAsSeen, type Queued } from '../../state/queue.ts'
import { namesSigners } from '../../state/access/signers.ts'
import type { SiteVm } from '../../state/site.ts'
import { findSite } from '../../toolkit/ask-site.ts'
import { refusesEntry } from '../../toolkit/closed-guests.ts'
import { changeMesh, proposeSite, tryToCatchUp } from '../../toolkit/logs.ts'
import { refusesUnsigned } from '../fleets/rules/signed.ts'
import { checkConverted } from '../images/converted.ts'
import { changeAtLeader } from '../vms/changes.ts'
import { createNew } from '../vms/creation.ts'
import { jobOf } from './jobs.ts'
import type { Context, Handlers } from './context.ts'
import { PLAIN_ISSUES } from '../../base/config/plain-issues.ts'

type Order = Params<'queue.add'>
type Creation = Params<'vm.create'>
type Command = { [M in Order['method']]: { readonly method: M; readonly params: Params<M> } }[Order['method']]

export const QUEUE_ORDERS = {
  *'queue.add'(context, { params }) {
    const { agreement, config, ports } = context
    const { dryRun, expiresMs, id, method, project, vm } = params
    commandOf(params)
    if (expiresMs > context.observation.time().latestMs + QUEUED_MS_MAX)
      usage(`a command waits for ${QUEUED_MS_MAX / 86_400_000} days at most`)
    const order = JSON.stringify(params)
    if (Buffer.byteLength(order) > QUEUED_LENGTH_MAX)
      usage(`a queued command has ${QUEUED_LENGTH_MAX} bytes at most`)
    const entry = {
      id,
      site: findSite(context, params.site).id,
      vm,
      project,
      method,
      by: config.identity.peer,
      expiresMs,
      order,
    }
    const job = jobOf(context, { ...entry, isTaken: false })
    // An unsigned command is refused at once, because the site would refuse it days later.
    if (!dryRun && params.signature === undefined && namesSigners(agreement.mesh.state, entry.site))
      refuse({ code: 'SIGNATURE_NEEDED', what: 'a queued command', site: params.site, why: 'unsigned' })
    const claims = (params.images ?? []).map((each) => ({
      ...each,
      name: `${each.site}/${each.name.split('/').at(-1)}`,
    }))
    yield* checkConverted(context, claims)
    yield* changeMesh(context, { kind: 'queue-add', ...entry }, dryRun)
    if (dryRun) return job
    ports.events.record('command-queued', { job: id, name: vm, command: job.phase })
    // This peer catches up, because the operator's next command looks for the job in its copy of the log.
    yield* tryToCatchUp(context, 'mesh')
    return job
  },
} satisfies Handlers

/**
 * Parses and verifies a queued command, which any peer of the mesh may have written.
 * @throws GodwitError if this site does not accept the command.
 */
export function readOrder({ config, observation }: Context, queued: Queued): Order {
  const order = checked(
    QUEUE_OPERATIONS['queue.add'].params,
    parseJson(queued.order, 'order', REQUEST_KEYS_MAX),
  )
  const { dryRun: _, signature, ...content } = order
  const isListed = order.id === queued.id && order.vm === queued.vm && order.method === queued.method
  if (!isListed || order.site !== config.identity.siteName) usage('it was written for another job or site')
  // A queued command whose id is dated too far in the future is refused. Its id must stay out of the site's log, which
  // would later refuse all lower ids (`forgotten`).
  if (msOfUlid(order.id) > (observation.time().confirmedMs || Infinity) + QUEUED_MS_MAX)
    usage(`the command is dated ${timeOfUlid(order.id)}; set the hosts' clocks right, and repeat it`)
  const unsigned = refusesUnsigned(config, 'a queued command', 'queued', content, signature)
  return unsigned === undefined ? order : refuse(unsigned)
}

/** Carries out a queued command at the site's leader, and returns once the site's log has the change. */
export function* carryOut(context: Context, order: Order): Routine<unknown> {
  const { agreement, observation } = context
  const { method, params } = commandOf(order)
  refuseIf(refusesEntry(context, { from: '', isPassedOn: true, method, params }))
  const nowMs = observation.time().earliestMs
  if (nowMs >= order.expiresMs) refuse({ code: 'EXPIRED', site: order.site })
  if (method === 'vm.create') return yield* create(context, order, params)
  const vm = vmNamed(context, order.vm)
  if (vm === undefined || projectOf(vm) !== order.project || !isAsSeen(agreement.site.state, vm, order.seen))
    refuse({ code: 'VM_CHANGED', vm: order.vm })
  const queued = { id: order.id, seen: order.seen }
  if (method === 'vm.set') return yield* changeAtLeader(context, vm.id, params, queued)
  if (method === 'vm.delete')
    return yield* proposeSite(context, {
      kind: 'vm-delete',
      vm: vm.id,
      queued,
      ...(params.purge && { purge: true }),
    })
  const wanted = method === 'vm.stop' ? 'stopped' : 'running'
  const kill = method === 'vm.stop' && params.kill
  return yield* proposeSite(context, { kind: 'vm-want', vm: vm.id, wanted, kill, askedMs: nowMs, queued })
}

export const vmNamed = ({ agreement }: Context, name: string): SiteVm | undefined =>
  Object.values(agreement.site.state.vms).find((vm) => vm.name === name)

function* create(context: Context, { id, images = [], sealed }: Order, params: Creation): Routine<unknown> {
  const foreign = images.filter(({ name }) => !Object.hasOwn(context.agreement.site.state.images, name))
  const whole = sealed === undefined ? params : yield* withUserData(context, params, sealed)
  return yield* createNew(context, { ...whole, queued: { id, seen: id } }, foreign)
}

function* withUserData({ secrets }: Context, params: Creation, envelope: string): Routine<Creation> {
  const { spec } = params
  const opened = yield* attempt(waitFor<Opened>((done) => secrets.open(spec, [envelope], done)))
  const userData = opened.ok ? opened.value.values.get('user-data') : undefined
  if (userData === undefined)
    refuse({ code: 'PEER_UNREACHABLE', peer: 'a host that can open its user data', afterMs: 0 })
  const cloudInit = { ...spec.cloudInit, userData }
  return checked(VMS['vm.create'].params, { ...params, spec: { ...spec, cloudInit } })
}

/**
 * Returns the validated request that a queued command contains.
 * @throws GodwitError USAGE for a request that cannot be queued.
 */
export function commandOf({ method, params, project, vm }: Order): Command {
  const whole = method === 'vm.create' ? params : { ...params, name: vm }
  const command = { method, params: checked(OPERATIONS[method].params, whole) } as Command
  if (['dryRun', 'force', 'ifPluggable'].some((key) => params[key] === true))
    usage('--force and --now need a site that answers')
  if (
    command.method === 'vm.set' &&
    ['cloudInit', 'name', 'project'].some((key) => key in command.params.changes)
  )
    usage('a queued command changes neither the name, the project nor the user data of a VM')
  if (command.method !== 'vm.create') return command
  const { cloudInit, name, project: own = DEFAULT_PROJECT } = command.params.spec
  if (name !== vm || own !== project) usage(`the spec is not that of ${vm} in project ${project}`)
  if (cloudInit?.userData) usage('user data is queued only in an envelope')
  return command
}

function checked<T>(schema: z.ZodType<T>, value: unknown): T {
  const parsed = schema.safeParse(value, PLAIN_ISSUES)
  const [issue] = parsed.error?.issues ?? []
  return parsed.success ? parsed.data : usage(`${issue?.path.join('.')}: ${issue?.message}`)
}

const usage = (why: string): never => refuse({ code: 'USAGE', why })
