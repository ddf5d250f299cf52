/**
 * Tracks the VMs that another host has taken from this host in a move. Grant, promise and disks stay here until that
 * host confirms that it has the VM: a recovery may replace the log with one that lacks the `take` entry, before the new
 * host has seen that entry.
 *
 *   promised ──committed take──▶ taken ──the new host confirms──▶ the disks are set aside, and the grant ends
 *      ▲                           │
 *      └── presented to the site ──┴ the log gives way to one without the take
 *
 * Invariant: at any time the grant of a VM is on disk somewhere, here or at its new host. The promise, which only the
 * committed cancel of the move voids, prevents a start here meanwhile.
 */
import { compareHomes } from '../../../../protocols/epoch.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import { message as moveMessage, type Message, PROTOCOL } from '../../../../protocols/move/messages.ts'
import { recordOf } from '../../../../protocols/vm-record.ts'
import type { Grant, HolderPromise } from '../../../../storage/records.ts'
import { type Routine, waitFor } from '../../../base/routine.ts'
import { presentToSite, reportOf } from '../../../reconcile/host-report.ts'
import { homeOf } from '../../../state/mesh.ts'
import { generationOf, silentIn } from '../../../state/recovery.ts'
import { deletedUnder } from '../../../state/site.ts'
import { catchUpWithBoth, outcomeOf, type Dependencies } from './outcome.ts'
import type { Loop } from '../../../toolkit/loops.ts'

/**
 * The interval at which the new host is asked to confirm that it has the moved VM. The move itself asks every second
 * during its first minute, so this interval matters only for a host that has long been unreachable.
 */
const ASK_MS = 10_000

type Departure = {
  readonly grant: Grant
  readonly promise: HolderPromise
  readonly m: string
  readonly to: NonNullable<HolderPromise['to']>
}

/**
 * The loop that reports to the site's Raft group the VMs of this host that no log lists. It is always due, because
 * there is no notification when this host records that it may run a VM (a grant) or will not run it again (a promise).
 */
export const UNKNOWN_VMS: Loop<{ moves: { departures: Departures } }> = {
  name: 'unknown-vms',
  on: 'every-peer',
  due: () => true,
  delayMs: 1_000,
  run: ({ moves }) => moves.departures.presentUnknown(),
}

export class Departures {
  readonly #deps: Dependencies
  /** The ids of the moves whose new host has confirmed that it has the VM. */
  readonly #confirmed = new Set<string>()
  #askedMs = 0

  constructor(deps: Dependencies) {
    this.#deps = deps
  }

  /**
   * Returns whether the disks and records of a VM that another host has taken over must stay on this host, because that
   * host has not confirmed the move yet.
   */
  isUnconfirmed(vm: VmId): boolean {
    const departure = this.#departureOf(vm)
    return departure !== undefined && !this.#confirmed.has(departure.m) && this.#isNewest(departure)
  }

  receive(from: PeerId, message: Message): void {
    // A start failure confirms the move too, because the new host stores its grant before it starts the guest.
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

  /**
   * For a VM that this host has promised to give up in a move, returns its grant, that promise and the destination. A
   * promise written by the first release names no destination, so its VM leaves without a confirmation.
   */
  #departureOf(vm: VmId): Departure | undefined {
    const { vms } = this.#deps
    const grant = vms.grantOf(vm)
    const promise = vms.promiseOf(vm)
    const m = vms.promisedTo(vm)
    if (grant === undefined || promise?.to === undefined || m === undefined) return undefined
    return { grant, promise, m, to: promise.to }
  }

  /**
   * Returns whether this move's `take` entry, which gave the VM to its new host, is the VM's latest event in the logs.
   * A later move or a deletion proves that the new host had the VM.
   */
  #isNewest({ grant: { vm }, m, to }: Departure): boolean {
    const { agreement, site } = this.#deps
    const move = agreement.mesh.state.moves[vm]
    if (to.site !== site) return move?.m === m && move.state === 'taken'
    const record = agreement.site.state.vms[vm]
    return record?.ended?.m === m && record.ended.how === 'taken' && record.move === undefined
  }

  /**
   * Asks the move's destination to confirm that it has the VM, by repeating the offer of the VM. A host that has
   * already taken the VM answers with `running`.
   */
  #ask({ grant, promise, m, to }: Departure): void {
    const { site, transport, vms } = this.#deps
    const { vm, epoch } = grant
    const { attempt, disks: images, generation = 0 } = promise
    const scope = to.site === site ? 'site' : 'mesh'
    const { rest } = vms.moving.noteOf(vm, m) ?? {}
    const terms = { m, vm, scope, from: site, epoch, images, generation } as const
    const offer = { ...recordOf(grant), ...terms, ...(rest && { rest }) }
    // A live move repeats its `hand-over` message. After an `offer`, a host that has not seen the `take` entry, which
    // commits the move, would make disks from the images, which lack the writes that came with the guest's memory.
    const message: Message =
      attempt === undefined ? { kind: 'offer', ...offer } : { kind: 'hand-over', attempt, ...offer }
    transport.send(to.host, PROTOCOL, moveMessage.encode(message))
  }

  /**
   * Returns whether a VM of this host is missing from all Raft logs, so that it belongs neither to this site nor to any
   * other site.
   */
  #isUnknown({ vm, epoch, generation }: Grant): boolean {
    const { agreement, whyUnconfirmed, vms } = this.#deps
    const { appliedIndex, state } = agreement.site
    if (appliedIndex === 0 || state.vms[vm] !== undefined || deletedUnder(state, vm) !== undefined)
      return false
    const m = vms.promisedTo(vm)
    // If this very log has dropped the VM, it has left from another host, after a takeover. A recovered log of the mesh
    // may lack that move until every host has reported to it.
    const isDropped = m === undefined && generation === agreement.site.generation
    if (isDropped && silentIn(agreement.mesh.state).length > 0) return false
    const isTaken = m !== undefined && outcomeOf(this.#deps, vm, m) === 'taken'
    const home = homeOf(agreement.mesh.state, vm)
    return !isTaken && compareHomes(home.epoch, epoch) <= 0 && whyUnconfirmed(vm) === undefined
  }

  /**
   * Reports to the site's Raft group one VM of this host that no log lists. If the VM is promised to a move, it stays
   * off until the logs have cancelled that move.
   */
  *presentUnknown(): Routine {
    const { agreement, events, self, vms, whyCatchingUp } = this.#deps
    const findUnknown = (): Grant | undefined => vms.grants().find((each) => this.#isUnknown(each))
    if (!vms.isStarted || whyCatchingUp() !== undefined || findUnknown() === undefined) return
    yield* catchUpWithBoth(this.#deps)
    const held = findUnknown()
    if (held === undefined) return
    const generation = generationOf(agreement.site.state)
    yield* waitFor((done) =>
      presentToSite(agreement, { host: self, generation, held: reportOf(agreement, held) }, done),
    )
    events.record('vm-presented', { vm: held.vm, name: held.name })
  }
}
