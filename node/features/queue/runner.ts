/**
 * Works off queued commands (node/state/queue.ts). The leader of a site carries out those of its site, one at a time and in their order;
 * the mesh's leader ends those that have expired. Each step follows from the two logs, so a new leader goes on where the last one stopped.
 */
import { RULES } from '../../../protocols/error-rules.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { FLEETS } from '../../../protocols/features.ts'
import { must, refuse } from '../../../protocols/outcome.ts'
import { attempt, type Routine, type Runner, routineOf } from '../../base/routine.ts'
import { SingleFlight } from '../../base/single-flight.ts'
import { mayDrop } from '../../state/mesh-commands/queue.ts'
import { type Fault, openIn, type Queued, verdictOn } from '../../state/queue.ts'
import { SETTLE_MS } from '../../toolkit/forwarding.ts'
import { recordEnd } from '../../toolkit/jobs/jobs.ts'
import { catchUp, proposeMesh, proposeSite } from '../../toolkit/logs.ts'
import { showVm } from '../vms/list.ts'
import { dropQueued, faultOf, jobOf } from './jobs.ts'
import { carryOut, readOrder, vmNamed } from './orders.ts'
import type { Context } from './context.ts'

/** Between two looks at the logs while commands wait. A look sends and writes nothing. */
const LOOK_MS = 500
/** After a failure: the mesh's log may be out of reach again. */
const RETRY_MS = 5_000

export class QueueRunner {
  readonly #context: Context
  readonly #runner: Runner
  readonly #steps = new SingleFlight()
  /** The step that this peer is at, and since when. */
  #current = { step: '', sinceMs: 0 }

  constructor(context: Context) {
    this.#context = context
    this.#runner = context.bugs.runner('queue')
  }

  stop(): void {
    this.#runner.stop()
  }

  update(): void {
    if (this.#context.agreement.mesh.state.queue !== undefined)
      this.#runner.soon('look', LOOK_MS, () => this.#look())
  }

  #look(): void {
    const {
      agreement: { mesh, site },
      config,
      isReady,
      ports,
    } = this.#context
    const open = openIn(mesh.state)
    const watched = mesh.role === 'leader' ? open : []
    const next = site.role === 'leader' ? open.find((each) => each.site === config.identity.site) : undefined
    if (next !== undefined || watched.length > 0) this.update()
    if (!isReady()) return
    const late = watched.find((each) => each.expiresMs <= ports.clock.wallMs() && mayDrop(mesh.state, each))
    if (late !== undefined) {
      const why = { code: 'EXPIRED', site: mesh.state.sites[late.site]?.name ?? late.site } as const
      this.#run('expiry', dropQueued(this.#context, late.id, why))
    }
    if (next !== undefined && site.level >= FLEETS) this.#advance(next)
  }

  #advance(queued: Queued): void {
    const { agreement } = this.#context
    const { id } = queued
    if (!queued.isTaken) return this.#run('next', proposeMesh(this.#context, { kind: 'queue-take', id }))
    const verdict = verdictOn(agreement.site.state, id)
    if (verdict === undefined) return this.#run('next', this.#decide(queued))
    // The next command waits for the guest: a stop and a start are a restart.
    const unmet = verdict.fault === undefined ? whyUnmet(this.#context, queued) : undefined
    if (unmet !== undefined && this.#hasTime(`effect ${id}`)) return
    this.#run('next', this.#end(queued, unmet === undefined ? verdict.fault : faultOf(unmet)))
  }

  /** Carries the command out, or records why it has failed. */
  *#decide(queued: Queued): Routine<unknown> {
    const context = this.#context
    const { agreement } = context
    const { id } = queued
    const hasVerdict = (): boolean => verdictOn(agreement.site.state, id) !== undefined
    // A new leader may not have applied the entries of the last one yet.
    yield* catchUp(context, 'site')
    const order = yield* attempt(routineOf(readOrder, context, queued))
    // A command that no signer has signed leaves nothing in the site's log.
    if (!order.ok && !hasVerdict()) return yield* this.#end(queued, faultOf(order.failure))
    const outcome = yield* attempt(carryOut(context, must(order)))
    if (hasVerdict() || agreement.site.role !== 'leader') return must(outcome)
    // After a power cut the hosts of a site return one by one.
    if (!outcome.ok && mayPass(outcome.failure) && this.#hasTime(`verdict ${id}`)) refuse(outcome.failure)
    const fault = !outcome.ok && { fault: faultOf(outcome.failure) }
    return yield* proposeSite(context, { kind: 'queue-settle', id, ...fault })
  }

  *#end(queued: Queued, fault: Fault | undefined): Routine {
    const { clock, events } = this.#context.ports
    const end = { atMs: Math.round(clock.wallMs()), ...(fault && { fault }) }
    yield* proposeMesh(this.#context, { kind: 'queue-end', id: queued.id, ...end })
    recordEnd(events, jobOf(this.#context, { ...queued, end }))
    yield* catchUp(this.#context, 'mesh')
  }

  #run(name: string, step: Routine<unknown>): void {
    const runner = this.#runner
    this.#steps.run(name, (ended) => runner.run(step, ({ ok }) => runner.after(ok ? 0 : RETRY_MS, ended)))
  }

  #hasTime(step: string): boolean {
    const nowMs = this.#context.ports.clock.nowMs()
    if (this.#current.step !== step) this.#current = { step, sinceMs: nowMs }
    return nowMs - this.#current.sinceMs < SETTLE_MS
  }
}

/** A project that was created during the cut is copied into the site's log a moment after the return. */
const mayPass = (failure: Failure): boolean =>
  RULES[failure.code].retry ||
  failure.code === 'NO_HOST' ||
  (failure.code === 'NOT_FOUND' && failure.what === 'project')

/** What the VM's host has yet to do. A new VM is not waited for: its image may take hours. */
function whyUnmet(context: Context, { method, vm: name }: Queued): Failure | undefined {
  const vm = vmNamed(context, name)
  if (vm === undefined || method === 'vm.create' || method === 'vm.set') return undefined
  const { state, why } = showVm(context, vm)
  if (method === 'vm.delete' ? !vm.deleting : state === vm.wanted) return undefined
  if (state === 'failed') return { code: 'HYPERVISOR', vm: name, why }
  return {
    code: 'TIMEOUT',
    what: `${method.replace('.', ' ')} ${name}, which is recorded and goes on,`,
    afterMs: SETTLE_MS,
  }
}
