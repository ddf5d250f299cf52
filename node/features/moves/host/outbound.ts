/**
 * Runs the source's side of one move, by performing the effects of migration/move/source.ts. Its job (move-job.ts)
 * reports its progress.
 */
import { imagesOf } from '../../../../protocols/disk-state.ts'
import { describeFailure, failureOf } from '../../../../protocols/errors.ts'
import { attemptName } from '../../../../migration/move/attempt.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import {
  type Message,
  message as moveMessage,
  PROTOCOL,
  type MoveOptions,
} from '../../../../protocols/move/messages.ts'
import { type Done, failed } from '../../../../protocols/outcome.ts'
import {
  holdsGuest,
  isGuestWaiting,
  isPreparing,
  type MemoryProgress,
  type Resumed,
  type Source,
  type SourceEffect,
  hasEnded,
  type SourceEvent,
  startSource,
  stepSource,
} from '../../../../migration/move/source.ts'
import { isActive } from '../../../../protocols/rate/schedule.ts'
import { recordOf } from '../../../../protocols/vm-record.ts'
import type { HolderPromise, MoveNote } from '../../../../storage/records.ts'
import type { CapturedDisk } from '../../../drivers/disks.ts'
import { isRemoved, peersOfSite } from '../../../state/mesh.ts'
import { generationOf, onlyIn } from '../../../state/recovery.ts'
import type { SiteVm } from '../../../state/site.ts'
import type { PauseTerms, Sent } from '../../../drivers/guest-transfer.ts'
import type { BridgeMap } from '../../../vm/spec/bridge-map.ts'
import { type Changes, departureFrom } from './former-home.ts'
import { type Destination, MoveJob } from './move-job.ts'
import { hasChanged, noteOf, resumedFrom } from './move-note.ts'
import { roomiest, runningSpec, whyNeverLive } from './running-spec.ts'
import { DELETED_MEANWHILE, isDeleted, outcomeOf, raiseCommand, type Dependencies } from './outcome.ts'
import { SingleFlight } from '../../../base/single-flight.ts'
import { withDiskSize } from '../../../state/access/quotas.ts'
import { followEngine, hasDirectStream } from './live-checks.ts'
import { SITE_UNREACHABLE } from '../../../base/reasons.ts'

/** The time without progress after which a move is withdrawn. Most link outages end sooner. */
const TIMEOUT_MS = 30 * 60_000

type Step = 'reserve' | 'intend' | 'mark'

/** The destination and the options of a move. */
export type Order = {
  readonly site: string
  /** The destination host. If it is empty, the destination site chooses a host. */
  readonly host: PeerId
  readonly bytesPerSecond?: number | undefined
  readonly wishes?: MoveOptions | undefined
  readonly bridges?: BridgeMap | undefined
  readonly renames?: Changes['renames']
  readonly isEvacuation?: boolean
  /** The reason why the move will be cold, as far as both hosts know. It is empty for a live move. */
  readonly whyCold?: string
}

export class Outbound {
  readonly source: Source
  readonly job: MoveJob
  readonly #deps: Dependencies
  readonly #to: Destination
  readonly #bridges: BridgeMap | undefined
  readonly #order: Pick<Order, 'isEvacuation' | 'renames'>
  /** The spec that the site's log had for the VM when the move began. */
  readonly #recordedSpec: string | undefined
  readonly #actions = new SingleFlight()
  /**
   * The generation of the mesh's log and of the site's log in which each last had this move. A recovery raises a log's
   * generation.
   */
  readonly #seenIn: { mesh?: number; site?: number } = {}
  /** The handle of the transfer that sends the guest's memory. */
  #sending: { cancel(): void } | undefined
  /** Whether an operator has confirmed that the destination will never run the VM again. */
  #isForced = false
  /** The number of operators' commands for the guest that are in progress. */
  #commands = 0

  /**
   * @param recovered The state of a move that a restart has interrupted, as read from the Raft logs and from this
   * host's stored promise not to run the VM.
   */
  constructor(
    deps: Dependencies,
    m: string,
    vm: SiteVm,
    to: Order,
    recovered?: Resumed & { readonly promisedIn: number | undefined },
  ) {
    const nowMs = deps.clock.nowMs()
    this.#deps = deps
    this.#to = { site: to.site, host: to.host, foreseen: to.whyCold, isUncertain: false }
    const { id, epoch, disks } = vm
    const scope = to.site === deps.site ? 'site' : 'mesh'
    // The move begins by capturing the VM's disks as new images if its original images are outdated or damaged. It then
    // does not need the original images, and the guest may have overwritten the damage.
    const beginsWithCapture =
      deps.drivers.disks.hasMovedOn?.(id) === true || disks.some(({ image }) => deps.isDamaged(image))
    // A recovery point that both hosts have is the preferred base. A holder of replicas lacks the overwritten parts of
    // the original images, and does not need them.
    const base = deps.sharedDisks(id, to) ?? (beginsWithCapture ? [] : disks)
    const terms = { ...recordOf(vm), m, vm: id, scope, from: deps.site, epoch, base } as const
    const note = deps.vms.moving.noteOf(id, m) ?? {}
    const { bridges, bytesPerSecond, wishes } = { ...to, ...note }
    this.#bridges = bridges
    this.#order = to
    this.#recordedSpec = recovered === undefined ? deps.agreement.site.state.vms[id]?.spec : undefined
    const { promisedIn } = recovered ?? {}
    const attempt = deps.clock.wallMs()
    const more = { bytesPerSecond, wishes, attempt, timeoutMs: TIMEOUT_MS, nowMs, promisedIn }
    this.source = startSource(
      { ...terms, ...more },
      recovered && { ...recovered, ...resumedFrom(note, deps.clock) },
    )
    const cancel = (): void => this.feed({ kind: 'cancel', why: 'cancelled by the operator' })
    this.job = new MoveJob(deps, this.source, this.#to, cancel)
  }

  /** Whether the move has stopped the guest, so that nothing else may start it. */
  get controlsGuest(): boolean {
    return holdsGuest(this.source)
  }

  hasGuestWaitingFor(peer: PeerId): boolean {
    return this.#to.host === peer && isGuestWaiting(this.source)
  }

  get ended(): boolean {
    return hasEnded(this.source)
  }

  /**
   * Whether a recovery has replaced the log that had the move's `take` entry, which gives the VM to the destination,
   * with a log that lacks it.
   */
  get isTakeLost(): boolean {
    const { vm, m, takenIn } = this.source
    return takenIn !== undefined && takenIn !== this.#generation() && !outcomeOf(this.#deps, vm, m)
  }

  /**
   * Lets an operator's command act on the guest, if the move is only waiting for its cutover window or its turn. The
   * move then neither reads the disks nor stops the guest until the command has ended.
   *
   * @returns The function to call at the end of the command, or `undefined` if the command is refused.
   */
  admit(): (() => void) | undefined {
    const { source } = this
    if (!isPreparing(source) || this.#mayCutOver() || this.#actions.isRunning('update')) return undefined
    this.#commands++
    return () => void this.#commands--
  }

  tick(): void {
    // A move to a removed host is cancelled at once. Otherwise the VM would stay busy until the move times out.
    if (isRemoved(this.#deps.agreement.mesh.state, this.#to.host))
      this.feed({ kind: 'cancel', why: 'its destination was removed from the mesh' })

    this.feed({ kind: 'tick', work: this.#deps.drivers.workOn(this.source.vm) })
    if (this.ended) this.job.report()
  }

  /**
   * Feeds an event to the state machine. Before the move has touched the guest, a bug only aborts the move. After that,
   * a bug crashes the peer, which recovers from the state on disk at its next start.
   */
  feed(event: SourceEvent): void {
    const wasPreparing = isPreparing(this.source)
    try {
      this.#advance(event)
    } catch (error) {
      if (!wasPreparing || !isPreparing(this.source)) throw error
      this.#deps.bugs.report('a move from this host', error)
      this.#advance({ kind: 'abort', failure: failureOf(error) })
    }
  }

  #advance(event: SourceEvent): void {
    if (this.ended) return
    const { agreement, clock, transport, vms } = this.#deps
    const { source } = this
    source.nowMs = clock.nowMs()
    source.generation = this.#generation()
    source.spent = this.#deps.spentOn(this.#to.host)
    source.mayCutOver = this.#mayCutOver()
    const record = agreement.site.state.vms[source.vm]
    if (isPreparing(source) && record?.move?.m === source.m) source.wanted = record.wanted
    source.guest = vms.moving.stateOf(source.vm)
    const started = source.wishes?.mode === 'cold' ? undefined : vms.startedSpec(source.vm)
    source.started = started
    source.machine = runningSpec(source.spec, started, this.#bridges)
    const engine = this.#deps.drivers.of(source.vm).transfer?.engine(source.vm)
    source.limit = started && whyNeverLive(source.spec, started, engine)
    followEngine(source, engine)
    source.mayBeDirect = hasDirectStream(source.engine) && !this.#deps.isCapped(this.#to.host)
    source.rttMs = transport.rttMs(this.#to.host)
    const { attempt } = source
    const effects = stepSource(source, event)
    const old = vms.moving.noteOf(source.vm, source.m)
    const note = this.#note()
    if (old !== undefined && hasChanged(old, note)) vms.moving.note(note)
    this.job.report()
    for (const effect of effects) this.#perform(effect)
    if (source.attempt > attempt) this.#prepareSend()
  }

  /**
   * Prepares the peers' memory codec while the destination starts its machine for a new attempt. A move inside a site
   * skips this, because it seldom needs the codec.
   */
  #prepareSend(): void {
    const { drivers, whenIndexed } = this.#deps
    const { scope, seeds, vm } = this.source
    if (scope === 'site') return
    drivers
      .of(vm)
      .transfer?.prepareSend?.(vm, { images: imagesOf(seeds), to: this.#to.host, whenListed: whenIndexed })
  }

  #note(): MoveNote {
    return noteOf(this.source, this.#bridges, this.#deps.clock)
  }

  #mayCutOver(): boolean {
    return this.#commands === 0 && this.source.spent === undefined && this.#isInWindow() && this.#hasTurn()
  }

  #isInWindow(): boolean {
    const { clock, wallTime } = this.#deps
    const window = this.source.wishes?.window
    return window === undefined || isActive(window, wallTime(clock.wallMs()))
  }

  /**
   * Returns whether all moves that must cut over before this one have ended. The site's log marks a VM as moving until
   * the destination has taken it over or the move is cancelled.
   */
  #hasTurn(): boolean {
    const after = this.source.wishes?.after
    if (after === undefined) return true
    const { vms } = this.#deps.agreement.site.state
    return !Object.values(vms).some(
      ({ move }) => move !== undefined && move.m !== this.source.m && after.includes(move.m),
    )
  }

  /** Cancels the move though the destination may have taken the VM: an operator has confirmed that it never runs it again. */
  forceCancel(): void {
    this.#isForced = true
    this.feed({ kind: 'cancel', why: 'cancelled by the operator, by force' })
    if (this.source.phase === 'cancelling') this.#cancel()
  }

  receive(from: PeerId, message: Message): void {
    if (from !== this.#to.host) return
    // The preflight's reason for a cold move overrides this answer. The destination answers for the VM's spec, and only
    // the preflight has asked it about the machine that actually runs.
    if (message.kind === 'seeded' && this.source.machine !== undefined && this.#to.foreseen)
      return this.feed({ kind: 'message', message: { ...message, whyCold: this.#to.foreseen } })
    this.feed({ kind: 'message', message })
  }

  /** Advances the move after a change of the replicated state or of a guest, which may have ended the move. */
  update(): void {
    if (this.ended) return this.job.report()
    const { vm, m, guest } = this.source
    if (guest !== this.#deps.vms.moving.stateOf(vm)) this.feed({ kind: 'guest-changed' })
    const outcome = outcomeOf(this.#deps, vm, m)
    if (outcome === undefined) return this.#checkLogs()
    const { mesh, site } = this.#deps.agreement
    const why = mesh.state.moves[vm]?.why || site.state.vms[vm]?.ended?.why || ''
    this.feed({ kind: 'outcome', outcome, why })
  }

  /**
   * Withdraws the move if a log was recovered to a state from before the move. Such a log reserves nothing for the
   * move.
   */
  #checkLogs(): void {
    const { mesh, site } = this.#deps.agreement
    const { vm, m, scope } = this.source
    const has = {
      site: site.state.vms[vm]?.move?.m === m,
      mesh: scope === 'site' || mesh.state.moves[vm]?.m === m,
    }
    // The move is cancelled if the spec changed before the VM was marked as moving. The move carries the spec that it
    // began with, and would undo the change.
    const isJustMarked = has.site && this.#seenIn.site === undefined && this.#recordedSpec !== undefined
    if (isJustMarked && site.state.vms[vm]?.spec !== this.#recordedSpec)
      return this.feed({ kind: 'cancel', why: 'it was changed while the move began' })
    const generation = { site: generationOf(site.state), mesh: generationOf(mesh.state) }
    for (const log of ['site', 'mesh'] as const) {
      const seenIn = this.#seenIn[log]
      if (has[log]) this.#seenIn[log] = generation[log]
      else if (seenIn !== undefined && seenIn !== generation[log]) {
        const why = `the ${log}'s group was recovered from before it`
        return this.feed({ kind: 'cancel', why })
      }
    }
    // A forced deletion has removed this move's record from the log, or later moves have replaced the record while this
    // host was cut off.
    if (has[scope] || this.#seenIn[scope] !== generation[scope]) return
    const why = isDeleted(site.state, vm) ? DELETED_MEANWHILE : 'the log has a later move'
    this.feed({ kind: 'superseded', why })
  }

  #perform(effect: SourceEffect): void {
    const { vms, agreement, transport } = this.#deps
    const { vm, m, why } = this.source
    switch (effect.kind) {
      case 'propose': {
        const { step } = effect
        if (step === 'cancel') return this.#cancel()
        return this.#actions.run(step, (done) =>
          this.#step(step, (outcome) => {
            done()
            this.feed(
              outcome.ok ? { kind: 'agreed', step } : { kind: 'refused', step, failure: outcome.failure },
            )
          }),
        )
      }
      case 'send':
        if (this.#to.host !== '') transport.send(this.#to.host, PROTOCOL, moveMessage.encode(effect.message))
        return
      case 'guest':
        if (effect.action === 'stop')
          return this.#guest(
            'stop',
            (done) => vms.moving.stop(vm, done),
            () => ({ kind: 'stopped' }),
          )
        if (effect.action === 'send-memory') return this.#sendMemory()
        // The capture of the VM's disks waits for operators' commands for the guest, because a QEMU that starts or
        // exits would break it. The next tick retries.
        if (effect.action === 'update' && this.#commands > 0) return
        return this.#guest<CapturedDisk[]>(
          effect.action,
          (done) =>
            effect.action === 'update' ? vms.moving.captureRunning(vm, done) : vms.moving.capture(vm, done),
          (images) => {
            // The block lists of the new images are built while the destination fetches the images. A move inside a
            // site seldom needs the lists.
            if (effect.action === 'update' && this.source.scope === 'mesh') this.#deps.whenIndexed(() => {})
            return { kind: 'captured', images: images.map(({ image, bytes }) => ({ image, bytes })) }
          },
        )
      case 'recall':
        return this.#sending?.cancel()
      case 'discard':
        return this.#deps.discard(imagesOf(effect.images))
      case 'promise':
        return this.#guest<HolderPromise>(
          'promise',
          (done) => {
            const to = { site: this.#to.site, host: this.#to.host }
            const { attempt, isMemorySent } = this.source
            const offer = { m, disks: effect.images, to, generation: this.#generation() }
            vms.moving.promise(vm, isMemorySent ? { ...offer, attempt } : offer, done)
          },
          ({ generation = 0 }) => ({ kind: 'promised', generation }),
        )
      case 'resume':
        agreement.proposeSite(
          raiseCommand(this.#deps, vm) ?? {
            kind: 'vm-move-cancel',
            m,
            vm,
            epoch: this.source.epoch,
            why: why || 'cancelled',
            // The mesh's log has already decided a move between sites, so the cancel entry in the site's log just names
            // the current generation of the site's log.
            ...(this.source.scope === 'mesh'
              ? onlyIn(agreement.site, generationOf(agreement.site.state))
              : this.#onlyGeneration()),
            ...this.#destination(),
          },
          () => vms.reconcile(),
        )
        return
      case 'release':
        return vms.reconcile()
    }
  }

  /** Runs an action on the guest, and feeds its result to the state machine. If the VM is busy, the next tick retries. */
  #guest<T>(name: string, run: (done: Done<T>) => void, event: (value: T) => SourceEvent): void {
    this.#actions.run(name, (done) =>
      run((outcome) => {
        done()
        if (outcome.ok) this.feed(event(outcome.value))
        else if (outcome.failure.code !== 'BUSY') this.feed({ kind: 'failed', failure: outcome.failure })
      }),
    )
  }

  #sendMemory(): void {
    const { m, vm, name, attempt, direct, seeds, wishes } = this.source
    const images = imagesOf(seeds)
    const acknowledged: Done<void> = (outcome) =>
      this.feed(outcome.ok ? { kind: 'memory-acknowledged' } : { kind: 'failed', failure: outcome.failure })
    // A move with a downtime limit does not offer the VM to the destination before the last data is confirmed. Only a
    // guest that has not been offered can resume here at once when its pause exceeds the limit.
    const early = wishes?.pauseMsMax === undefined && { acknowledged }
    const paused = (pausedMs: number): void => this.feed({ kind: 'paused', pausedMs })
    const order = {
      m: attemptName(m, attempt),
      to: this.#to.host,
      direct,
      images,
      paused,
      whenListed: this.#deps.whenIndexed,
      ...limitsOf(wishes),
      ...early,
    }
    this.#guest<Sent>(
      'send-memory',
      (done) => {
        const { events, vms } = this.#deps
        const progress = (memory: MemoryProgress): void => this.feed({ kind: 'memory-progress', memory })
        this.#sending = vms.moving.send(vm, order, progress, (outcome) => {
          if (!outcome.ok && outcome.failure.code !== 'BUSY' && this.source.phase === 'copying')
            events.record('move-attempt-failed', { job: m, name, why: describeFailure(outcome.failure) })
          done(outcome)
        })
      },
      (sent) => ({ kind: 'memory-sent', ...sent }),
    )
  }

  #step(step: Step, done: Done<unknown>): void {
    const { agreement, rpc, self, vms } = this.#deps
    const { m, vm, name, spec, epoch, wanted, from, base, machine } = this.source
    const host = this.#to.host
    const to = this.#to.site
    if (step === 'intend') {
      const intent = { ...recordOf(this.source), m, vm, from, to, source: self, host, epoch, named: true }
      const place = { mesh: agreement.mesh.state, site: from, state: agreement.site.state }
      const record = place.state.vms[vm]
      const left = record && {
        departure: departureFrom(place, record, { name, spec }, to, this.#order.isEvacuation === true),
      }
      return agreement.proposeMesh({ kind: 'move-intend', ...intent, ...left }, done)
    }
    if (step === 'mark') {
      // A changed spec goes into the site's log even for a move between sites, because after a restart this host may
      // not have the mesh's entry yet.
      const changed = this.#recordedSpec !== spec && { spec }
      const renames = this.#order.renames && { renames: true }
      const mark = {
        m,
        vm,
        to,
        host,
        epoch,
        wanted,
        named: true,
        ...changed,
        ...renames,
      }
      // A move that is recorded in the site's log is resumed after a restart, so its options are written to disk before
      // it is proposed.
      return vms.moving.note(this.#note(), (noted) =>
        noted.ok ? agreement.proposeSite({ kind: 'vm-move', ...mark }, done) : done(noted),
      )
    }
    const peer = this.#peerOfDestination()
    if (peer === undefined) {
      return done(failed({ code: 'MOVE_REFUSED', vm: name, ...SITE_UNREACHABLE }))
    }
    const bytes = base.reduce((sum, disk) => sum + disk.bytes, 0)
    const params = {
      m,
      vm,
      name,
      spec: roomiest(spec, machine),
      host: host || null,
      epoch,
      bytes,
      ...withDiskSize(agreement.mesh.state, { spec, disks: base }),
    }
    rpc.call(peer, 'move.reserve', params, (outcome) => {
      if (outcome.ok) this.#to.host = outcome.value.host
      done(outcome)
    })
  }

  /** Returns a connected peer of the destination site, preferably the destination host itself. */
  #peerOfDestination(): PeerId | undefined {
    const { reaches, agreement } = this.#deps
    const peers = peersOfSite(agreement.mesh.state, this.#to.site)
    return peers.find((id) => id === this.#to.host && reaches(id)) ?? peers.find(reaches)
  }

  /**
   * Proposes the cancel to the log that decides the move. The log's answer is the move's outcome. Without an answer,
   * the next tick retries.
   */
  #cancel(): void {
    const { agreement } = this.#deps
    const { m, vm, epoch, scope, failure } = this.source
    const why = failure === undefined ? 'cancelled' : describeFailure(failure).slice(0, 300)
    this.#actions.run('cancel', (done) => {
      const settle: Done<unknown> = (outcome) => {
        done()
        // The site's log answers the cancel with the VM's epoch. An empty answer means that the log has no such VM: the
        // move's destination took it over, and it has left or was deleted since.
        const isGone = scope === 'site' && outcome.ok && (outcome.value ?? null) === null
        const isTaken = isGone || (!outcome.ok && outcome.failure.code === 'MOVE_TAKEN')
        this.#to.isUncertain = !outcome.ok && outcome.failure.code === 'UNCERTAIN'
        if (isTaken) this.feed({ kind: 'outcome', outcome: 'taken', why: '' })
        else if (outcome.ok) this.feed({ kind: 'outcome', outcome: 'cancelled', why })
      }
      const forced = this.#isForced && { force: true }
      const terms = { m, vm, epoch, why, ...this.#onlyGeneration(), ...forced, ...this.#destination() }
      if (scope === 'mesh') agreement.proposeMesh({ kind: 'move-cancel', ...terms }, settle)
      else agreement.proposeSite({ kind: 'vm-move-cancel', ...terms }, settle)
    })
  }

  /** Returns the generation of the group whose log decides the move. */
  #generation(): number {
    return generationOf(this.#deps.agreement[this.source.scope].state)
  }

  /**
   * Returns the only generation of the Raft log in which the destination can have taken the VM, as a command field that
   * the log checks.
   */
  #onlyGeneration(): ReturnType<typeof onlyIn> {
    const { promisedIn = this.#generation(), scope } = this.source
    return onlyIn(this.#deps.agreement[scope], promisedIn)
  }

  #destination(): { host?: PeerId } {
    return this.#to.host === '' ? {} : { host: this.#to.host }
  }
}

const limitsOf = ({ ifBusy, mode, pauseMsMax }: Partial<MoveOptions> = {}): PauseTerms => ({
  isWarm: mode === 'warm',
  ...(ifBusy && { ifBusy }),
  ...(pauseMsMax !== undefined && { pauseMsMax }),
})
