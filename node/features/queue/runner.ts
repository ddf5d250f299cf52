/**
 * Works off queued commands (node/state/queue.ts). The leader of a site carries out those of its site, one at a time and in their order;
 * the mesh's leader ends those that have expired. Each step follows from the two logs, so a new leader goes on where the last one stopped.
 */
import { RULES } from '../../../protocols/error-rules.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { FLEETS } from '../../../protocols/features.ts'
import type { Done } from '../../../protocols/outcome.ts'
import { SingleFlight } from '../../base/single-flight.ts'
import { Tasks } from '../../base/tasks.ts'
import { recordEnd } from '../../toolkit/jobs/jobs.ts'
import { answering } from '../../rpc/call.ts'
import { mayDrop } from '../../state/mesh-commands/queue.ts'
import { type Fault, openIn, type Queued, verdictOn } from '../../state/queue.ts'
import type { Context } from '../../toolkit/context.ts'
import { SETTLE_MS } from '../../toolkit/old/forwarding.ts'
import { caughtUp } from '../../toolkit/old/logs.ts'
import { showVm } from '../vms/list.ts'
import { dropQueuedCb, faultOf, jobOf } from './jobs.ts'
import { carryOut, readOrder, vmNamed } from './orders.ts'

/** Between two looks at the logs while commands wait. A look sends and writes nothing. */
const LOOK_MS = 500
/** After a failure: the mesh's log may be out of reach again. */
const RETRY_MS = 5_000

export class QueueRunner {
  readonly #context: Context
  readonly #tasks: Tasks
  readonly #steps = new SingleFlight()
  /** The step that this peer is at, and since when. */
  #current = { step: '', sinceMs: 0 }

  constructor(context: Context) {
    this.#context = context
    this.#tasks = new Tasks(context.ports.clock)
  }

  stop(): void {
    this.#tasks.stop()
  }

  update(): void {
    if (this.#context.agreement.mesh.state.queue !== undefined)
      this.#tasks.soon('look', LOOK_MS, () => this.#look())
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
      this.#run('expiry', (done) => dropQueuedCb(this.#context, late.id, why, done))
    }
    if (next !== undefined && site.level >= FLEETS) this.#advance(next)
  }

  #advance(queued: Queued): void {
    const { agreement } = this.#context
    const { id } = queued
    if (!queued.isTaken)
      return this.#run('next', (done) => agreement.proposeMesh({ kind: 'queue-take', id }, done))
    const verdict = verdictOn(agreement.site.state, id)
    if (verdict === undefined)
      // A new leader may not have applied the entries of the last one yet.
      return this.#run('next', (done) =>
        caughtUp(this.#context, 'site', (read) => (read.ok ? this.#decide(queued, done) : done(read))),
      )
    // The next command waits for the guest: a stop and a start are a restart.
    const unmet = verdict.fault === undefined ? whyUnmet(this.#context, queued) : undefined
    if (unmet !== undefined && this.#hasTime(`effect ${id}`)) return
    this.#run('next', (done) => this.#end(queued, unmet === undefined ? verdict.fault : faultOf(unmet), done))
  }

  #decide(queued: Queued, done: Done<unknown>): void {
    const { agreement } = this.#context
    const { id } = queued
    const settle: Done<unknown> = (outcome) => {
      if (verdictOn(agreement.site.state, id) !== undefined || agreement.site.role !== 'leader')
        return done(outcome)
      // After a power cut the hosts of a site return one by one.
      if (!outcome.ok && mayPass(outcome.failure) && this.#hasTime(`verdict ${id}`)) return done(outcome)
      agreement.proposeSite(
        { kind: 'queue-settle', id, ...(!outcome.ok && { fault: faultOf(outcome.failure) }) },
        done,
      )
    }
    // What no signer has signed leaves nothing in the site's log.
    const reject: Done<never> = (outcome) =>
      outcome.ok || verdictOn(agreement.site.state, id) !== undefined
        ? done(outcome)
        : this.#end(queued, faultOf(outcome.failure), done)
    answering(reject, () => {
      const order = readOrder(this.#context, queued)
      answering(settle, () => carryOut(this.#context, order, settle))
    })
  }

  #end(queued: Queued, fault: Fault | undefined, done: Done<unknown>): void {
    const { agreement, ports } = this.#context
    const end = { atMs: Math.round(ports.clock.wallMs()), ...(fault && { fault }) }
    agreement.proposeMesh({ kind: 'queue-end', id: queued.id, ...end }, (outcome) => {
      if (!outcome.ok) return done(outcome)
      recordEnd(ports.events, jobOf(this.#context, { ...queued, end }))
      caughtUp(this.#context, 'mesh', done)
    })
  }

  #run(name: string, step: (done: Done<unknown>) => void): void {
    this.#steps.run(name, (ended) => step(({ ok }) => this.#tasks.after(ok ? 0 : RETRY_MS, ended)))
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
