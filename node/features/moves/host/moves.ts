/**
 * Manages all moves that this host takes part in. The state that a move needs to survive a crash is in the logs and in
 * a record on its source's disk. A move that is in the site's log but unknown to this process is resumed, at startup or
 * whenever it is found.
 */
import { hearsSource } from './invited.ts'
import { imagesOf } from '../../../../protocols/disk-state.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import { moveOfAttempt } from '../../../../migration/move/attempt.ts'
import { isForDestination } from '../../../../migration/move/destination.ts'
import { STORED_NOT_BEGUN, UNMARKED } from '../../../../migration/move/not-begun.ts'
import { isPreparing } from '../../../../migration/move/source.ts'
import { message as moveMessage, type Message, PROTOCOL } from '../../../../protocols/move/messages.ts'
import { SingleFlight } from '../../../base/single-flight.ts'
import { Tasks } from '../../../base/tasks.ts'
import { generationOf, onlyIn } from '../../../state/recovery.ts'
import { specOf } from '../../../vm/spec/stored-spec.ts'
import type { SiteVm } from '../../../state/site.ts'
import type { Reference } from '../../images/store/references.ts'
import { Departures } from './departures.ts'
import { Homes } from './homes.ts'
import { Inbound } from './inbound.ts'
import { catchUpWithBoth, outcomeOf, raiseCommand, type Dependencies } from './outcome.ts'
import { type Order, Outbound } from './outbound.ts'
import { Reservations } from './reservations.ts'
import type { MeshMove } from '../../../state/mesh.ts'
import { SiteTies } from './site-ties.ts'

/** The interval at which unanswered messages and proposals are repeated. */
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
  /** The ids of moves to this host that no log records any more, because the logs keep only the newest move of each VM. */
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

  /** Returns the images that the moves from this host have told their destinations to fetch. */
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

  /** Advances all moves after a change of the replicated state or of a guest, which may have ended a move. */
  update(): void {
    if (this.#tasks.isStopped) return
    for (const outbound of this.#outbound.values()) {
      outbound.update()
      // The VM's departure from this site is recorded at once, because the move's job waits until the site's log has
      // dropped the VM.
      const record = this.#deps.agreement.site.state.vms[outbound.source.vm]
      if (outbound.source.phase === 'done' && record !== undefined) this.#homes.recordDeparture(record)
    }
    for (const inbound of this.#inbound.values()) inbound.update()
    this.#homes.adoptNamed()
  }

  /**
   * Returns whether a move has stopped the guest. Nothing else may then start the guest or end this host's right to run
   * it (the grant).
   */
  controlsGuest(vm: VmId): boolean {
    if (this.departures.isUnconfirmed(vm)) return true
    for (const outbound of this.#outbound.values())
      if (outbound.source.vm === vm && outbound.controlsGuest) return true
    return false
  }

  /** Returns whether the move that brought a guest to this host is still undecided. */
  isAwaited(vm: VmId, attempt: string): boolean {
    const m = moveOfAttempt(attempt)
    // The mesh's and the site's logs are checked too, because the source continues an undecided move after this peer
    // has restarted.
    return this.#inbound.get(m)?.isOver === false || this.#isOpen(vm, m)
  }

  /** Returns whether this peer's copies of the logs show the move as undecided. */
  #isOpen(vm: VmId, m: string): boolean {
    const { mesh, site } = this.#deps.agreement
    const { [vm]: move } = mesh.state.moves
    return (move?.m === m && move.state === 'intended') || site.state.vms[vm]?.move?.m === m
  }

  /**
   * Returns whether a move to this host has ended without bringing the VM, so that the disks and the machine that it
   * made can be deleted.
   */
  isAbandoned(vm: VmId, m: string): boolean {
    // No move counts as abandoned while this host prepares disks for the VM, because a newer move may be making its
    // disks in the same folder.
    if (this.#preparing.isRunning(vm) || this.isAwaited(vm, m)) return false
    return this.outcomeOf(vm, m) === 'cancelled' || this.#forgotten.has(m)
  }

  /**
   * Returns the id of the move that takes a VM away from this host. A move that is being cancelled counts only if there
   * is no other move.
   */
  activeMove(vm: VmId): string | undefined {
    const all = [...this.#outbound.values()].filter(({ ended, source }) => source.vm === vm && !ended)
    const active = all.find(({ source }) => source.phase !== 'cancelling') ?? all[0]
    if (active !== undefined) return active.source.m
    const promised = this.#deps.vms.promisedTo(vm)
    return promised !== undefined && this.outcomeOf(vm, promised) === undefined ? promised : undefined
  }

  /** Returns whether a move of the VM has gone beyond the pre-copy rounds of its disks. */
  isHandingOver(vm: VmId): boolean {
    const m = this.activeMove(vm)
    const source = m === undefined ? undefined : this.#outbound.get(m)?.source
    return m !== undefined && (source === undefined || !isPreparing(source))
  }

  /** Returns whether a guest of this host is down until `peer` has fetched its disks. */
  hasGuestWaitingFor(peer: PeerId): boolean {
    return this.#outbound.values().some((outbound) => outbound.hasGuestWaitingFor(peer))
  }

  /** Holds move `m` back while an operator's command acts on the guest; see `Outbound.admit`. */
  admit(m: string): (() => void) | undefined {
    return this.#outbound.get(m)?.admit()
  }

  /**
   * Returns the id of the VM's active move if that move is being cancelled. Cancelling can take long while this host is
   * cut off, and the move does not hold the guest meanwhile.
   */
  cancelling(vm: VmId): string | undefined {
    const m = this.activeMove(vm)
    return m !== undefined && this.#outbound.get(m)?.source.phase === 'cancelling' ? m : undefined
  }

  /**
   * Returns the images that each move of this host refers to, and the disks that this host has promised to destinations.
   * `images` is `undefined` for a move whose images are not known yet.
   */
  references(): Reference[] {
    const { agreement, self, vms } = this.#deps
    const outbound = [...this.#outbound.values()]
      .filter(({ ended }) => !ended)
      .map(({ source }) => {
        const { name, base, images, phase, seeds } = source
        const all = [...base, ...(images.length > 0 ? images : seeds)].map(({ image }) => image)
        // The images that the move sends next are known only once the VM's disks have been stored as images (captured).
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
    const arriving = inbound.map(([, { destination, images }]) => ({ name: destination.vm, images }))
    const promised = vms.promises().map(({ disks, vm }) => ({ name: vm, images: imagesOf(disks) }))
    return [...outbound, ...announced, ...arriving, ...promised].map((each) => ({ kind: 'move', ...each }))
  }

  outcomeOf(vm: VmId, m: string): 'taken' | 'cancelled' | undefined {
    const outcome = outcomeOf(this.#deps, vm, m)
    // The local state counts too: the log may have confirmed the cancel, although it keeps only the record of a newer
    // move.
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
    // Messages are ignored until this peer has found its guests, because a guest that is paused for the handover would
    // be reported as lost. The source repeats its message.
    if (!this.#deps.vms.isStarted) return
    if (!hearsSource(this.#deps, from, message)) return
    const { m, vm } = message
    let inbound = this.#inbound.get(m)
    // A withdrawn move can start again. A recovery may lose its cancel entry, and the source then offers the move
    // again.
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
    // Interrupted moves are resumed from the logs, so a peer whose data folder was replaced must catch up with them
    // first.
    if (this.#deps.whyCatchingUp() !== undefined) return
    for (const [m, outbound] of this.#outbound) {
      // A move is dropped from memory if a log recovery has lost its `take` entry, which gave the VM to the
      // destination. It is then resumed or withdrawn according to the current log and this host's promise not to run
      // the VM.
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
      // A move is kept until the log has its outcome. Otherwise a refused move would start again with the next offer.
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

  /**
   * Handles the VMs that the site's log marks as moving: records the end of each move that has ended, and resumes the
   * other moves.
   */
  #resumeMarked(): void {
    const { agreement, jobs, self, transport, vms } = this.#deps
    const connected = new Set(transport.connected())
    for (const vm of Object.values(agreement.site.state.vms)) {
      // Normally the VM's own host records that the VM has left. Another peer does so if that host is unreachable.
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
      // The VM has left and come back, and its new record is about to be applied, so there is nothing to do.
      if (outcome === 'taken') continue
      if (outcome === 'cancelled' || known?.source.phase === 'cancelled') {
        // A move in phase `done` is never cancelled here. The leader has answered that the destination has taken over
        // the VM, and the local copy of the log may just be behind.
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

  /** Returns why a move that is only in the site's log must be withdrawn, or `undefined` if it can continue. */
  #whyWithdrawn({ id, move }: SiteVm, m: string): string | undefined {
    const { agreement, jobs, vms, whyUnconfirmed } = this.#deps
    if (jobs.interrupted(m)?.phase === 'cancelling')
      return 'it was being cancelled when its source was restarted'
    const other = this.activeMove(id)
    if (other !== undefined && other !== m) return `it is under move ${other}`
    // Resuming the move is unsafe, because a second offer to the destination could send the outdated disks of the
    // restored data folder.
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
    // A move that renames its VM has the new name in its spec.
    const name = specOf({ spec }).name === specOf(vm).name ? vm.name : specOf({ spec }).name
    this.#begin(new Outbound(this.#deps, to.m, { ...vm, name, spec }, to, { ...resumed, promisedIn }))
  }

  /**
   * Cancels the moves for which this host has promised not to run the VM again but that no log knows, which can happen
   * after a recovery or with an old data folder. Such a promise keeps its VM off until its move has ended. The cancel
   * is proposed once this peer has caught up with the site's and the mesh's logs.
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

  /**
   * Finds the incoming moves on disk that no log records any more. Such a move was cancelled while this peer was down,
   * and later moves have replaced its record.
   */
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

  /**
   * Ends the incoming moves that were cancelled while this host was cut off. Later moves have replaced their records,
   * so no log tells their outcome.
   */
  #endSuperseded(): void {
    const unknown = (): Inbound[] =>
      [...this.#inbound.values()].filter(
        ({ destination: { vm, m, phase } }) =>
          phase !== 'taken' && phase !== 'dropped' && !this.#isOpen(vm, m) && !this.outcomeOf(vm, m),
      )
    // The moves to check are listed before this peer catches up with the logs, because a move that begins meanwhile may
    // not be in the local logs yet.
    const asked = new Set(unknown())
    if (asked.size === 0) return
    this.#whenCaughtUp('superseded', () => {
      for (const each of unknown()) if (asked.has(each)) each.feed({ kind: 'outcome', outcome: 'cancelled' })
    })
  }

  /**
   * Withdraws this host's `move-intend` entries that have no running move. Either the peer was killed before it marked
   * the VM and the job cannot restart, or the entry was committed too late.
   */
  #withdrawAbandoned(): void {
    const { agreement, jobs, self } = this.#deps
    for (const move of Object.values(agreement.mesh.state.moves)) {
      const { m, vm, source, state } = move
      if (state !== 'intended' || source !== self || this.#outbound.get(m)?.ended === false) continue
      if (agreement.site.state.vms[vm]?.move?.m === m || UNMARKED.has(jobs.interrupted(m)?.phase ?? ''))
        continue
      this.#withdraw(move, { why: STORED_NOT_BEGUN })
    }
  }

  #withdraw({ m, vm, epoch }: MeshMove, how: { readonly why: string; readonly force?: true }): void {
    const { agreement } = this.#deps
    const when = onlyIn(agreement.mesh, this.#generationOf(vm, m, 'mesh'))
    const cancel = { kind: 'move-cancel', m, vm, epoch, ...how, ...when } as const
    this.#proposals.run(`withdraw ${m}`, (done) => agreement.proposeMesh(cancel, done))
  }

  /**
   * Returns the only generation of a log in which a move of this host can have been committed by its destination, or 0
   * if there may be several.
   */
  #generationOf(vm: VmId, m: string, log: 'mesh' | 'site'): number {
    const promise = this.#deps.vms.promiseOf(vm)
    if (promise?.m === m) return promise.generation ?? 0
    return this.#deps.whyUnconfirmed(vm) === undefined ? generationOf(this.#deps.agreement[log].state) : 0
  }

  /**
   * Runs `then` once this peer has caught up with both the mesh's log and its site's log. If it cannot, the next tick
   * asks again.
   */
  #whenCaughtUp(name: string, then: () => void): void {
    this.#proposals.run(name, (done) =>
      this.#deps.runner.run(catchUpWithBoth(this.#deps), ({ ok: isCurrent }) => {
        done()
        if (isCurrent && !this.#tasks.isStopped) then()
      }),
    )
  }
}
