/**
 * The moves that this host takes part in. What a move needs to survive a crash is in the logs, and in its source's note: a move that the site's
 * log has, and this process does not, is resumed at start and whenever it is found.
 */
import { MOVES_ACROSS_RECOVERIES } from '../../../../protocols/features.ts'
import { hearsSource } from './invited.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import { moveOfAttempt } from '../../../../migration/move/attempt.ts'
import { isForDestination } from '../../../../migration/move/destination.ts'
import { NOT_BEGUN, UNMARKED } from '../../../../migration/move/not-begun.ts'
import { isPreparing } from '../../../../migration/move/source.ts'
import { message as moveMessage, type Message, PROTOCOL } from '../../../../protocols/move/messages.ts'
import { SingleFlight } from '../../../base/single-flight.ts'
import { Tasks } from '../../../base/tasks.ts'
import { generationOf, onlyIn } from '../../../state/recovery.ts'
import type { SiteVm } from '../../../state/site.ts'
import { Departures } from './departures.ts'
import { Homes } from './homes.ts'
import { Inbound } from './inbound.ts'
import { catchUpWithBoth, outcomeOf, raiseCommand, type Dependencies } from './outcome.ts'
import { type Order, Outbound } from './outbound.ts'
import { Reservations } from './reservations.ts'
import type { MeshMove } from '../../../state/mesh.ts'
import { SiteTies } from './site-ties.ts'

/** How often unanswered messages and proposals are repeated. */
const TICK_MS = 1_000

export class Moves {
  readonly departures: Departures
  readonly reservations: Reservations
  readonly siteTies: SiteTies
  readonly #deps: Dependencies
  readonly #outbound = new Map<string, Outbound>()
  readonly #inbound = new Map<string, Inbound>()
  readonly #proposals = new SingleFlight()
  readonly #preparing = new SingleFlight()
  readonly #homes: Homes
  /** Moves to this host of which no log knows any more: each VM's newest one takes the place of the one before. */
  readonly #forgotten = new Set<string>()
  readonly #tasks: Tasks

  constructor(deps: Dependencies) {
    this.#deps = deps
    this.#tasks = new Tasks(deps.clock)
    this.reservations = new Reservations(deps)
    this.siteTies = new SiteTies(deps)
    this.#homes = new Homes(deps)
    this.departures = new Departures(deps)
    deps.transport.serve(PROTOCOL, {
      frame: (from, frame) => this.#receive(from, moveMessage.decode(frame)),
    })
  }

  start(): void {
    if (this.#tasks.isStopped) return
    this.#tick()
    this.#tasks.every(TICK_MS, () => this.#tick())
  }

  stop(): void {
    this.#tasks.stop()
    for (const inbound of this.#inbound.values()) inbound.stop()
  }

  /** What the moves from this host have told their destinations to fetch. */
  sent(): { readonly vm: VmId; readonly images: readonly string[] }[] {
    return [...this.#outbound.values()].map(({ source: { base, images, seeds, vm } }) => ({
      vm,
      images: [...base, ...images, ...seeds].map(({ image }) => image),
    }))
  }

  /** Starts a move of a VM of this host. */
  begin(m: string, vm: SiteVm, order: Order): void {
    this.#begin(new Outbound(this.#deps, m, vm, order))
  }

  /** Agreed state, or a guest, has changed: moves may have ended. */
  update(): void {
    if (this.#tasks.isStopped) return
    for (const outbound of this.#outbound.values()) {
      outbound.update()
      // Its job waits until the site's log has let the VM go.
      const record = this.#deps.agreement.site.state.vms[outbound.source.vm]
      if (outbound.source.phase === 'done' && record !== undefined) this.#homes.recordDeparture(record)
    }
    for (const inbound of this.#inbound.values()) inbound.update()
    this.#homes.adoptNamed()
  }

  /** Whether a move has stopped the guest, so that nothing else may start it, or end the grant. */
  controlsGuest(vm: VmId): boolean {
    if (this.departures.isUnconfirmed(vm)) return true
    for (const outbound of this.#outbound.values())
      if (outbound.source.vm === vm && outbound.controlsGuest) return true
    return false
  }

  /** Whether the outcome of the move that carried a guest here is still open. */
  isAwaited(vm: VmId, attempt: string): boolean {
    const m = moveOfAttempt(attempt)
    // After a restart the source goes on with it.
    return this.#inbound.get(m)?.isOver === false || this.#isOpen(vm, m)
  }

  /** Whether this peer's copies of the logs have the move as undecided. */
  #isOpen(vm: VmId, m: string): boolean {
    const { mesh, site } = this.#deps.agreement
    const { [vm]: move } = mesh.state.moves
    return (move?.m === m && move.state === 'intended') || site.state.vms[vm]?.move?.m === m
  }

  /** Whether a move to this host has ended without the VM, so that nothing needs what it has made here. */
  isAbandoned(vm: VmId, m: string): boolean {
    // A newer move may be making its disks in the same place.
    if (this.#preparing.isRunning(vm) || this.isAwaited(vm, m)) return false
    return this.outcomeOf(vm, m) === 'cancelled' || this.#forgotten.has(m)
  }

  /** The move that takes a VM away from this host. One that is being cancelled counts only when there is no other. */
  activeMove(vm: VmId): string | undefined {
    const all = [...this.#outbound.values()].filter(({ ended, source }) => source.vm === vm && !ended)
    const active = all.find(({ source }) => source.phase !== 'cancelling') ?? all[0]
    if (active !== undefined) return active.source.m
    const promised = this.#deps.vms.promisedTo(vm)
    return promised !== undefined && this.outcomeOf(vm, promised) === undefined ? promised : undefined
  }

  /** Whether a move of the VM has gone beyond sending its disks in rounds. */
  isHandingOver(vm: VmId): boolean {
    const m = this.activeMove(vm)
    const source = m === undefined ? undefined : this.#outbound.get(m)?.source
    return m !== undefined && (source === undefined || !isPreparing(source))
  }

  /** Whether a guest of this host is down until that peer has its disks. */
  hasGuestWaitingFor(peer: PeerId): boolean {
    return this.#outbound.values().some((outbound) => outbound.hasGuestWaitingFor(peer))
  }

  /** Holds move `m` back for a command, as `Outbound.admit` does. */
  admit(m: string, wanted?: SiteVm['wanted']): (() => void) | undefined {
    return this.#outbound.get(m)?.admit(wanted)
  }

  /** The active move of a VM, if it is being cancelled. While this host is cut off that can last; the guest is free meanwhile. */
  cancelling(vm: VmId): string | undefined {
    const m = this.activeMove(vm)
    return m !== undefined && this.#outbound.get(m)?.source.phase === 'cancelling' ? m : undefined
  }

  /** Whether a command for a VM still reaches it, should another site turn out to have taken it. */
  canForwardCommands(vm: VmId): boolean {
    const { agreement, site, vms } = this.#deps
    const isPromisedAway = vms.promisedTo(vm) !== undefined && vms.promiseOf(vm)?.to?.site !== site
    return !isPromisedAway || agreement.mesh.level >= MOVES_ACROSS_RECOVERIES
  }

  /** The images that each move here refers to; undefined while they are not known yet. */
  images(): { readonly name: string; readonly images: readonly string[] | undefined }[] {
    const { agreement, self } = this.#deps
    const outbound = [...this.#outbound.values()]
      .filter(({ ended }) => !ended)
      .map(({ source }) => {
        const { name, base, images, phase, seeds } = source
        const all = [...base, ...(images.length > 0 ? images : seeds)].map(({ image }) => image)
        // The next images are known once the disks are captured.
        return { name, images: phase === 'updating' || phase === 'capturing' ? undefined : all }
      })
    const inbound = [...this.#inbound].filter(([, { isOver }]) => !isOver)
    const known = new Set(inbound.map(([m]) => m))
    const agreed = [
      ...Object.values(agreement.site.state.vms).flatMap(({ name, move }) =>
        move === undefined ? [] : [{ name, ...move }],
      ),
      ...Object.values(agreement.mesh.state.moves).filter(({ state }) => state === 'intended'),
    ]
    const announced = agreed
      .filter(({ m, host }) => host === self && !known.has(m))
      .map(({ name }) => ({ name, images: undefined }))
    return [
      ...outbound,
      ...announced,
      ...inbound.map(([, { destination, images }]) => ({ name: destination.vm, images })),
    ]
  }

  outcomeOf(vm: VmId, m: string): 'taken' | 'cancelled' | undefined {
    const outcome = outcomeOf(this.#deps, vm, m)
    // The log answered the cancel, though it may keep the record of a newer move only.
    return outcome ?? (this.#outbound.get(m)?.source.phase === 'cancelled' ? 'cancelled' : undefined)
  }

  /**
   * Cancels a move of this host though its destination may have taken the VM: an operator says that the destination is gone for good.
   *
   * @returns Whether there is such a move.
   */
  forceCancel(m: string): boolean {
    const known = this.#outbound.get(m)
    if (known !== undefined) {
      known.forceCancel()
      return true
    }
    const { agreement, self } = this.#deps
    const move = Object.values(agreement.mesh.state.moves).find(
      (each) => each.m === m && each.source === self,
    )
    if (move?.state !== 'intended') return false
    this.#withdraw(move, { why: 'by force', force: true })
    return true
  }

  #begin(outbound: Outbound): void {
    this.#outbound.set(outbound.source.m, outbound)
    outbound.feed({ kind: 'start' })
  }

  #receive(from: PeerId, message: Message): void {
    if (!isForDestination(message)) {
      this.departures.receive(from, message)
      this.#outbound.get(message.m)?.receive(from, message)
      return message.kind === 'running' ? this.update() : undefined
    }
    // A held guest that is not found yet would be reported as lost. The source asks again.
    if (!this.#deps.vms.isStarted) return
    if (!hearsSource(this.#deps, from, message)) return
    const { m, vm } = message
    let inbound = this.#inbound.get(m)
    // A move that was cancelled in one generation of its log may stand in the next: then its source offers it again.
    if (inbound === undefined || (inbound.isWithdrawn && this.outcomeOf(vm, m) === undefined)) {
      if (this.outcomeOf(vm, m) === 'cancelled') return
      const shared = { preparing: this.#preparing, reservations: this.reservations }
      inbound = new Inbound(this.#deps, shared, from, message)
      this.#inbound.set(m, inbound)
    }
    inbound.feed({ kind: 'message', message })
    inbound.update()
  }

  #tick(): void {
    // Moves that a crash interrupted go on from the logs, which a replaced peer has to catch up with first.
    if (this.#deps.whyCatchingUp() !== undefined) return
    for (const [m, outbound] of this.#outbound) {
      // It is resumed or withdrawn from what the present log and the promise say.
      if (outbound.isTakeLost) {
        outbound.job.endChecks()
        this.#outbound.delete(m)
      } else outbound.tick()
      const isMarked = this.#deps.agreement.site.state.vms[outbound.source.vm]?.move?.m === m
      const isPromised = this.#deps.vms.promisedTo(outbound.source.vm) === m
      if (!outbound.job.isOver || isMarked || isPromised) continue
      this.#outbound.delete(m)
      this.#deps.vms.moving.deleteNote(outbound.source.vm, m)
    }
    for (const [m, inbound] of this.#inbound) {
      inbound.feed({ kind: 'tick' })
      inbound.update()
      // Kept until the log has the outcome: a refused move would start again with the next offer.
      if (inbound.isOver && this.outcomeOf(inbound.destination.vm, m) !== undefined) this.#inbound.delete(m)
    }
    this.#resumeMarked()
    this.#resolvePromises()
    this.#resolveArrivals()
    this.#endSuperseded()
    this.#withdrawAbandoned()
    this.#homes.tick()
    this.departures.tick()
  }

  /** VMs that the site's log marks as moving: an ended move is recorded, any other is resumed. */
  #resumeMarked(): void {
    const { agreement, jobs, self, transport, vms } = this.#deps
    const connected = new Set(transport.connected())
    for (const vm of Object.values(agreement.site.state.vms)) {
      // The host of a VM that has left records it; for a host that is unreachable another one does.
      if (vm.host !== self && !connected.has(vm.host)) this.#homes.recordDeparture(vm)
      if (vm.host !== self) continue
      const { id } = vm
      const raise = raiseCommand(this.#deps, id)
      if (raise !== undefined)
        this.#proposals.run(`raise ${id}`, (done) => agreement.proposeSite(raise, done))
      if (raise !== undefined || this.#homes.recordDeparture(vm) || vm.move === undefined) continue
      const { m, host } = vm.move
      const outcome = outcomeOf(this.#deps, id, m)
      const known = this.#outbound.get(m)
      // The VM was away and has come back: its new record is about to be applied.
      if (outcome === 'taken') continue
      if (outcome === 'cancelled' || known?.source.phase === 'cancelled') {
        // Never for phase `done`: that the move was taken is the leader's answer, and this copy of its log may be behind.
        const why = (jobs.get(m)?.error || 'cancelled').slice(0, 300)
        const generation =
          outcome === 'cancelled' ? generationOf(agreement.site.state) : this.#generationOf(id, m, 'site')
        const when = onlyIn(agreement.site, generation)
        const cancel = { kind: 'vm-move-cancel', m, vm: id, epoch: vm.epoch, why, ...when } as const
        this.#proposals.run(`cancel ${m}`, (done) => agreement.proposeSite(cancel, done))
      } else if (known === undefined && vms.grantOf(id) !== undefined) {
        this.#resume(vm, { m, site: vm.move.to, host }, this.#whyWithdrawn(vm, m))
      }
    }
  }

  /** Why a move that is only in the site's log is withdrawn; undefined when it goes on. */
  #whyWithdrawn({ id, move }: SiteVm, m: string): string | undefined {
    const { agreement, jobs, vms, whyUnconfirmed } = this.#deps
    if (jobs.interrupted(m)?.phase === 'cancelling')
      return 'it was being cancelled when its source was restarted'
    const other = this.activeMove(id)
    if (other !== undefined && other !== m) return `it is under move ${other}`
    // A second offer could send the disks as they were when the folder was saved.
    if (whyUnconfirmed(id) !== undefined) return 'the data folder of its source was replaced'
    const current = generationOf(agreement.site.state)
    const isOld = (move?.generation ?? current) !== current
    return isOld && vms.promisedTo(id) !== m ? 'its site was recovered from before it ended' : undefined
  }

  #resume(vm: SiteVm, to: { m: string; site: string; host: PeerId }, withdrawn: string | undefined): void {
    const promise = this.#deps.vms.promiseOf(vm.id)
    const isPromised = promise?.m === to.m
    const { disks: images, attempt } = isPromised ? promise : {}
    const resumed = { images, attempt, withdrawn }
    const promisedIn =
      isPromised || this.#deps.whyUnconfirmed(vm.id) !== undefined ? (promise?.generation ?? 0) : undefined
    const spec = (vm.move?.m === to.m ? vm.move.spec : undefined) ?? vm.spec
    this.#begin(new Outbound(this.#deps, to.m, { ...vm, spec }, to, { ...resumed, promisedIn }))
  }

  /**
   * A promise keeps its VM off, so its move has to end. After a recovery, or on an old data folder, no log may know the move: then the
   * log is asked to cancel it, once this peer has caught up with both.
   */
  #resolvePromises(): void {
    const { self, vms, agreement } = this.#deps
    const unresolved = (): { vm: SiteVm; m: string; site: string; host: PeerId }[] =>
      vms.promises().flatMap(({ vm: id, m, to }) => {
        const vm = agreement.site.state.vms[id]
        if (m === undefined || to === undefined || vm?.host !== self || vms.promisedTo(id) !== m) return []
        const isKnown = this.#outbound.has(m) || vm.move?.m === m || agreement.mesh.state.moves[id]?.m === m
        return isKnown || this.outcomeOf(id, m) !== undefined ? [] : [{ vm, m, ...to }]
      })
    if (unresolved().length === 0) return
    this.#whenCaughtUp('promises', () => {
      for (const { vm, ...to } of unresolved()) this.#resume(vm, to, 'no log knows of it any more')
    })
  }

  /** A move to this host that was cancelled while this peer was down may have been followed by others. */
  #resolveArrivals(): void {
    const { vms } = this.#deps
    const unresolved = (): string[] => {
      const open = vms.arrivals().filter(({ vm, m }) => !this.isAwaited(vm, m) && !this.outcomeOf(vm, m))
      return open.map(({ m }) => m)
    }
    const found = new Set(unresolved())
    for (const m of this.#forgotten) if (!found.has(m)) this.#forgotten.delete(m)
    if (found.size === this.#forgotten.size) return
    this.#whenCaughtUp('arrivals', () => {
      for (const m of unresolved()) this.#forgotten.add(m)
    })
  }

  /** Moves to this host that were cancelled while it was cut off, and followed by others: no log tells their outcome any more. */
  #endSuperseded(): void {
    const unknown = (): Inbound[] =>
      [...this.#inbound.values()].filter(
        ({ destination: { vm, m, phase } }) =>
          phase !== 'taken' && phase !== 'dropped' && !this.#isOpen(vm, m) && !this.outcomeOf(vm, m),
      )
    // Only those that are here now: a move that begins while this peer catches up may not be in its logs yet.
    const asked = new Set(unknown())
    if (asked.size === 0) return
    this.#whenCaughtUp('superseded', () => {
      for (const each of unknown()) if (asked.has(each)) each.feed({ kind: 'outcome', outcome: 'cancelled' })
    })
  }

  /** Intents of this host without a move: it was killed before it marked the VM and the job cannot begin again, or the intent was committed too late. */
  #withdrawAbandoned(): void {
    const { agreement, jobs, self } = this.#deps
    for (const move of Object.values(agreement.mesh.state.moves)) {
      const { m, vm, source, state } = move
      if (state !== 'intended' || source !== self || this.#outbound.get(m)?.ended === false) continue
      if (agreement.site.state.vms[vm]?.move?.m === m || UNMARKED.has(jobs.interrupted(m)?.phase ?? ''))
        continue
      this.#withdraw(move, { why: NOT_BEGUN })
    }
  }

  #withdraw({ m, vm, epoch }: MeshMove, how: { readonly why: string; readonly force?: true }): void {
    const { agreement } = this.#deps
    const when = onlyIn(agreement.mesh, this.#generationOf(vm, m, 'mesh'))
    const cancel = { kind: 'move-cancel', m, vm, epoch, ...how, ...when } as const
    this.#proposals.run(`withdraw ${m}`, (done) => agreement.proposeMesh(cancel, done))
  }

  /** The only generation of a log in which a move of this host can have been taken; 0 when there may be several. */
  #generationOf(vm: VmId, m: string, log: 'mesh' | 'site'): number {
    const promise = this.#deps.vms.promiseOf(vm)
    if (promise?.m === m) return promise.generation ?? 0
    return this.#deps.whyUnconfirmed(vm) === undefined ? generationOf(this.#deps.agreement[log].state) : 0
  }

  /** Runs `then` once this peer has caught up with both logs. If it cannot, the next tick asks again. */
  #whenCaughtUp(name: string, then: () => void): void {
    this.#proposals.run(name, (done) =>
      this.#deps.runner.run(catchUpWithBoth(this.#deps), ({ ok: isCurrent }) => {
        done()
        if (isCurrent && !this.#tasks.isStopped) then()
      }),
    )
  }
}
