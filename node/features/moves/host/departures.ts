/**
 * VMs that another host has taken from this one. Grant, promise and disks stay here until that host confirms that it has the VM: the log
 * with the take may give way to a recovered one that lacks it, before the new host has seen it.
 *
 *   promised ──committed take──▶ taken ──the new host confirms──▶ the disks are set aside, and the grant ends
 *      ▲                           │
 *      └── presented to the site ──┴ the log gives way to one without the take
 *
 * Invariant: at any time the grant of a VM is on disk somewhere, here or at its new host. The promise, which only the committed cancel
 * of the move voids, prevents a start here meanwhile.
 */
import { compareHomes } from '../../../../protocols/epoch.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import { message as moveMessage, type Message, PROTOCOL } from '../../../../protocols/move/messages.ts'
import { recordOf } from '../../../../protocols/vm-record.ts'
import type { Grant, HolderPromise } from '../../../../storage/records.ts'
import { type Routine, waitFor } from '../../../base/routine.ts'
import { presentToSite } from '../../../reconcile/grant-presentation.ts'
import { homeOf } from '../../../state/mesh.ts'
import { generationOf } from '../../../state/recovery.ts'
import { deletedUnder } from '../../../state/site.ts'
import { catchUpWithBoth, outcomeOf, type Dependencies } from './outcome.ts'
import type { Loop } from '../../../toolkit/loops.ts'

/** The move itself asks each second for its first minute. After that the new host has been out of reach for long. */
const ASK_MS = 10_000

type Departure = {
  readonly grant: Grant
  readonly promise: HolderPromise
  readonly m: string
  readonly to: NonNullable<HolderPromise['to']>
}

/** It is always due, because no change announces that a grant or promise is written. */
export const UNKNOWN_VMS: Loop<{ moves: { departures: Departures } }> = {
  name: 'unknown-vms',
  on: 'every-peer',
  due: () => true,
  delayMs: 1_000,
  run: ({ moves }) => moves.departures.presentUnknown(),
}

export class Departures {
  readonly #deps: Dependencies
  /** Moves whose new host has confirmed that it has the VM. */
  readonly #confirmed = new Set<string>()
  #askedMs = 0

  constructor(deps: Dependencies) {
    this.#deps = deps
  }

  /** Whether a VM that was taken stays here until its new host confirms that it has it. */
  isUnconfirmed(vm: VmId): boolean {
    const departure = this.#departureOf(vm)
    return departure !== undefined && !this.#confirmed.has(departure.m) && this.#isNewest(departure)
  }

  receive(from: PeerId, message: Message): void {
    // A host whose guest fails to start was granted the VM first.
    const isFailing = message.kind === 'progress' && message.startFailure !== undefined
    if ((message.kind !== 'running' && !isFailing) || this.#confirmed.has(message.m)) return
    const { vms } = this.#deps
    const promise = vms.promises().find(({ m }) => m === message.m)
    if (promise?.to?.host !== from) return
    this.#confirmed.add(message.m)
    vms.reconcile()
  }

  tick(): void {
    const { clock, vms } = this.#deps
    const departures = vms.promises().flatMap(({ vm }) => this.#departureOf(vm) ?? [])
    const moves = new Set(departures.map(({ m }) => m))
    for (const m of this.#confirmed) if (!moves.has(m)) this.#confirmed.delete(m)
    if (clock.nowMs() - this.#askedMs < ASK_MS) return
    this.#askedMs = clock.nowMs()
    for (const each of departures) if (this.isUnconfirmed(each.grant.vm)) this.#ask(each)
  }

  /** A promise of the first release does not name the destination, so its VM leaves at once. */
  #departureOf(vm: VmId): Departure | undefined {
    const { vms } = this.#deps
    const [grant, promise, m] = [vms.grantOf(vm), vms.promiseOf(vm), vms.promisedTo(vm)]
    if (grant === undefined || promise?.to === undefined || m === undefined) return undefined
    return { grant, promise, m, to: promise.to }
  }

  /** Whether the take is the last that the logs have of the VM. A later move or a deletion shows that the new host had it. */
  #isNewest({ grant: { vm }, m, to }: Departure): boolean {
    const { agreement, site } = this.#deps
    const move = agreement.mesh.state.moves[vm]
    if (to.site !== site) return move?.m === m && move.state === 'taken'
    const record = agreement.site.state.vms[vm]
    return record?.ended?.m === m && record.ended.how === 'taken' && record.move === undefined
  }

  /** The new host answers an offer of what it has taken with `running`. */
  #ask({ grant, promise, m, to }: Departure): void {
    const { site, transport, vms } = this.#deps
    const { vm, epoch } = grant
    const { attempt, disks: images, generation = 0 } = promise
    const scope = to.site === site ? 'site' : 'mesh'
    const { rest } = vms.moving.noteOf(vm, m) ?? {}
    const terms = { m, vm, scope, from: site, epoch, images, generation } as const
    const offer = { ...recordOf(grant), ...terms, ...(rest && { rest }) }
    // A host that does not know of the take yet must not make disks from the images: they lack what came with the guest's memory.
    const message: Message =
      attempt === undefined ? { kind: 'offer', ...offer } : { kind: 'hand-over', attempt, ...offer }
    transport.send(to.host, PROTOCOL, moveMessage.encode(message))
  }

  /** Whether no log has a VM of this host any more, neither here nor at another home. */
  #isUnknown({ vm, epoch }: Grant): boolean {
    const { agreement, whyUnconfirmed, vms } = this.#deps
    const { appliedIndex, state } = agreement.site
    if (appliedIndex === 0 || state.vms[vm] !== undefined || deletedUnder(state, vm) !== undefined)
      return false
    const m = vms.promisedTo(vm)
    const isTaken = m !== undefined && outcomeOf(this.#deps, vm, m) === 'taken'
    const home = homeOf(agreement.mesh.state, vm)
    return !isTaken && compareHomes(home.epoch, epoch) <= 0 && whyUnconfirmed(vm) === undefined
  }

  /** A promised VM that is presented stays off until its move is cancelled in the logs. */
  *presentUnknown(): Routine {
    const { agreement, events, self, vms, whyCatchingUp } = this.#deps
    const findUnknown = (): Grant | undefined => vms.grants().find((each) => this.#isUnknown(each))
    if (!vms.isStarted || whyCatchingUp() !== undefined || findUnknown() === undefined) return
    yield* catchUpWithBoth(this.#deps)
    const held = findUnknown()
    if (held === undefined) return
    const generation = generationOf(agreement.site.state)
    yield* waitFor((done) => presentToSite(agreement, { host: self, generation, held }, done))
    events.record('vm-presented', { vm: held.vm, name: held.name })
  }
}
